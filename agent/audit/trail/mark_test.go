// SPDX-License-Identifier: Apache-2.0

//go:build linux

package trail

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestMarkNoticesAnOlderTrail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := open(t, Config{Dir: t.TempDir(), Keep: time.Hour, MaxSize: 32 << 20})
		defer w.Close()
		mark := Mark{Path: filepath.Join(t.TempDir(), "mark"), Dir: w.Dir}
		restored := Mark{Path: mark.Path, Dir: t.TempDir()}

		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		record := []byte("{}")
		err := errors.Join(w.Append(false, record), os.CopyFS(restored.Dir, os.DirFS(w.Dir)), w.Append(false, record),
			mark.Run(ctx))
		if err != nil || mark.IsAhead() || !restored.IsAhead() {
			t.Errorf("ahead of the trail: %t; of its backup: %t; %v", mark.IsAhead(), restored.IsAhead(), err)
		}
	})
}
