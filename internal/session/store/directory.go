// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/json"
	"errors"

	"go.etcd.io/bbolt"
)

// PutRecords stores provisioned users and groups in one transaction. The values are JSON; nil deletes a key. Releases
// without this bucket leave it alone.
func (s *Store) PutRecords(records map[string][]byte) error {
	return s.batch(func(tx *bbolt.Tx) (err error) {
		bucket := tx.Bucket(bucketRecords)
		for key, value := range records {
			if value == nil {
				err = errors.Join(err, bucket.Delete([]byte(key)))
			} else {
				err = errors.Join(err, bucket.Put([]byte(key), encodeEntry(json.RawMessage(value))))
			}
		}
		return err
	})
}

// LoadRecords returns the values that PutRecords has stored.
func (s *Store) LoadRecords() (list [][]byte, err error) {
	err = s.db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket(bucketRecords).ForEach(func(_, entry []byte) error {
			var value json.RawMessage
			err := decodeEntry(entry, &value)
			list = append(list, value)
			return err
		})
	})
	if err != nil {
		return nil, damaged(s.db.Path(), err)
	}
	return list, nil
}
