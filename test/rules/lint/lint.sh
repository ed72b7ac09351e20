#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs ShellCheck on shell scripts, ESLint on JavaScript, and tsc on JavaScript outside tests. It finds the files
# itself, also before they are committed, and leaves out those in exempt.txt.
set -euo pipefail
cd "$(dirname "$0")/../../.."
shebang='^#!.*[/ ](ba|da)?sh( |$)'
shell=() javascript=() typed=()

files=$(git -c core.quotePath=false ls-files --cached --others --exclude-standard | grep -vxFf test/rules/lint/exempt.txt)
while IFS= read -r file; do
	[ -f "$file" ] || continue # deleted
	case $file in
	*.sh | *.bash) shell+=("$file") ;;
	*.js | *.mjs | *.cjs)
		javascript+=("$file")
		[[ $file == test/* || $file == */testdata/* || $file == *[._]test.* ]] || typed+=("$file")
		;;
	*) if read -r -n 80 first <"$file" && [[ $first =~ $shebang ]]; then shell+=("$file"); fi ;;
	esac
done <<<"$files"

npm ci --prefix test/rules/lint --silent --ignore-scripts --no-audit --no-fund
failed=()
shellcheck --external-sources "${shell[@]}" || failed+=(shellcheck)
test/rules/lint/node_modules/.bin/eslint --config test/rules/lint/eslint.config.mjs --max-warnings 0 "${javascript[@]}" ||
	failed+=(eslint)

# tsc also reports on the files that a checked file imports. Only the findings in exempt files are dropped.
status=0
report=$(test/rules/lint/node_modules/.bin/tsc --noEmit --allowJs --checkJs --strict --target es2022 --pretty false \
	--skipLibCheck "${typed[@]}") || status=$?
findings=$(awk -F'(' 'NR == FNR { exempt[$0]; next } /^[^ ]/ { show = !($1 in exempt) } show' \
	test/rules/lint/exempt.txt - <<<"$report")
if [[ -n $findings || ($status != 0 && -z $report) ]]; then
	echo "$findings"
	failed+=(tsc)
fi

[ ${#failed[@]} = 0 ] || { echo "lint: correct the findings above, from: ${failed[*]}" >&2; exit 1; }
