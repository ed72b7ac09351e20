// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// listStore is a store that takes lists of ends, unless it has an error.
type listStore struct {
	Store
	listed, whole int
	err           error
	saveErr       error
}

func (s *listStore) Save(list ...Session) error {
	s.whole += len(list)
	return s.saveErr
}

func (s *listStore) SaveEnds(ids []ID, _ End) error {
	s.listed += len(ids)
	return s.err
}

func (h *harness) signInMany(t *testing.T) (ids []ID, last Identity) {
	t.Helper()
	for i := range manyEnds + 10 {
		last = withAddress(fmt.Sprint(i), "")
		s, err := h.Create(Session{Key: numberedKey(i), Identity: last, Method: MethodBrowser}, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, s.ID)
	}
	time.Sleep(time.Minute)
	return ids, last
}

func TestLargeOrderIsStoredOnce(t *testing.T) {
	for _, disk := range []error{nil, syscall.ENOSPC} {
		synctest.Test(t, func(t *testing.T) {
			store := &listStore{err: disk}
			h := newHarness(t, func(c *TableConfig) { store.Store, c.Store = c.Store, store })
			ids, _ := h.signInMany(t)
			store.whole = 0
			end := End{Reason: ReasonKilled, At: time.Now()}
			known, mergeErr := h.MergeEnd(append(ids, NewID()), end)
			ended, err := h.EndedBy(end)
			if err := errors.Join(mergeErr, err); err != nil || known != len(ids) || len(ended) != len(ids) {
				t.Errorf("%d known, %d ended: %v", known, len(ended), err)
			}
			if store.listed != len(ids) || (store.whole == len(ids)) != (disk != nil) {
				t.Errorf("%+v", store)
			}
		})
	}
}

func TestLargeOrderOfAnotherNodeEndsExtensions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		ids, last := h.signInMany(t)
		next := Session{Key: numberedKey(len(ids) - 1), Identity: last, Supersedes: ids[len(ids)-1]}
		_, createErr := h.Create(next, time.Hour)
		_, err := h.MergeEnd(ids, End{Reason: ReasonKilled, At: time.Now()})
		if err := errors.Join(createErr, err); err != nil || h.Count() != 0 {
			t.Errorf("%d sessions live: %v", h.Count(), err)
		}
	})
}

func TestLargeOrderMarksEverybody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		ids, last := h.signInMany(t)
		h.EndNow(ids, End{Reason: ReasonKilled, At: time.Now()})
		time.Sleep(time.Second)
		if _, err := h.signIn(1, last); !errors.Is(err, ErrCutoff) {
			t.Errorf("with the old authentication: %v", err)
		}
		if h.Reauthentication(withAddress(fmt.Sprint(manyEnds+1), ""), "", []string{AfterKill}).Since.IsZero() {
			t.Error("no authentication is needed")
		}
		time.Sleep(time.Minute)
		if marks := len(h.Cutoffs()); marks != len(ids) {
			t.Errorf("%d marks", marks)
		}
	})
}

func TestLargeOrderIsNotTakenAsStoredAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(listStore)
		h := newHarness(t, func(c *TableConfig) { store.Store, c.Store = c.Store, store })
		ids, _ := h.signInMany(t)
		end := End{Reason: ReasonKilled, At: time.Now()}
		h.EndNow(ids, end)

		for _, disk := range []error{syscall.ENOSPC, syscall.ENOSPC, nil} {
			store.err = disk
			store.saveErr = disk
			store.listed = 0
			if _, err := h.EndedBy(end); !errors.Is(err, disk) || store.listed != len(ids) {
				t.Errorf("%d ends were written: %v; want %v", store.listed, err, disk)
			}
		}
	})
}

func TestLargeOrderIsForgottenInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		ids, _ := h.signInMany(t)
		_, endings, err := h.Raise(Cutoff{Before: OriginTime(h.cfg.Clock.Boot()), End: End{Reason: ReasonKilled}})
		if err != nil || len(endings) != len(ids) {
			t.Fatalf("%d of %d have ended: %v", len(endings), len(ids), err)
		}

		time.Sleep(48 * time.Hour)
		for _, id := range ids {
			if _, err := h.ByID(id); !errors.Is(err, ErrNotFound) {
				t.Fatalf("the table still has a session: %v", err)
			}
		}
	})
}
