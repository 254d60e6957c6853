//go:build !quick

package api

import (
	"fmt"
	"testing"
)

func TestAppendHex8(t *testing.T) {
	t.Parallel()
	for _, n := range []uint64{0, 1, 15, 16, 255, 0xfffffff, 0x10000000, 0xffffffff, 0x100000000, ^uint64(0)} {
		if got, want := string(appendHex8(nil, n)), fmt.Sprintf("%08x", n); got != want {
			t.Errorf("%d is %s, want %s", n, got, want)
		}
	}
}

func TestShortViewsHavePlainAddresses(t *testing.T) {
	if got := string(appendAddress([]byte("["), "10.0.0.7", "fa:16:3e:00:00:01", "fixed", false)); got !=
		`[{"version":4,"addr":"10.0.0.7"}` {
		t.Error(got)
	}
}
