// SPDX-License-Identifier: Apache-2.0

package mysql

import (
	"strings"
	"sync"
)

// beforeParenthesis has the usual keywords, types and built-in functions. Any other word before a parenthesis can be a
// stored function that writes. Its SELECT sends rows first, and commits afterwards.
var beforeParenthesis = lazySet(
	// Keywords and types.
	"against all and any as between binary by case char columns datetime decimal distinct div else except exists from",
	"having in index intersect interval join key lateral like match not on or over partition row select some then",
	"union using values varchar when where xor",
	// Aggregates and windows.
	"avg bit_and bit_or bit_xor count cume_dist dense_rank first_value group_concat lag last_value lead max min",
	"nth_value ntile percent_rank rank row_number std stddev stddev_pop stddev_samp sum var_pop var_samp variance",
	// Choices and conversions.
	"cast coalesce convert elt field greatest if ifnull isnull least nullif",
	// Numbers.
	"abs acos asin atan atan2 ceil ceiling conv cos degrees exp floor ln log log10 log2 mod pi pow power radians rand",
	"round sign sin sqrt tan truncate",
	// Text.
	"ascii char_length character_length concat concat_ws crc32 find_in_set format from_base64 hex instr lcase left",
	"length locate lower lpad ltrim md5 mid octet_length position quote regexp_instr regexp_like regexp_replace",
	"regexp_substr repeat replace reverse right rpad rtrim sha1 sha2 soundex space strcmp substr substring",
	"substring_index to_base64 trim ucase unhex upper",
	// Times.
	"adddate addtime convert_tz curdate current_date current_time current_timestamp curtime date date_add date_format",
	"date_sub datediff day dayname dayofmonth dayofweek dayofyear extract from_days from_unixtime hour last_day",
	"makedate minute month monthname now quarter sec_to_time second str_to_date subdate subtime sysdate time",
	"time_format time_to_sec timediff timestamp timestampadd timestampdiff to_days unix_timestamp utc_date",
	"utc_timestamp week weekday weekofyear year yearweek",
	// JSON.
	"json_array json_arrayagg json_contains json_contains_path json_extract json_keys json_length json_object",
	"json_objectagg json_overlaps json_search json_set json_table json_type json_unquote json_valid json_value",
	// Others.
	"benchmark bin_to_uuid connection_id current_user database found_rows get_lock inet_aton inet_ntoa last_insert_id",
	"release_lock row_count schema sleep user uuid uuid_to_bin version",
)

// lazySet keeps the work out of the program's start.
func lazySet(lines ...string) func() map[string]bool {
	return sync.OnceValue(func() map[string]bool {
		set := map[string]bool{}
		for word := range strings.FieldsSeq(strings.Join(lines, " ")) {
			set[word] = true
		}
		return set
	})
}
