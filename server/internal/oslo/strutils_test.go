package oslo

import "testing"

func TestParseBool(t *testing.T) {
	t.Parallel()
	for s, want := range map[string][2]bool{"True": {true, true}, " on ": {true, true}, "y": {true, true},
		"0": {false, true}, "NO": {false, true}, "": {}, "maybe": {}} {
		if v, ok := ParseBool(s); v != want[0] || ok != want[1] {
			t.Errorf("%q: %v, %v", s, v, ok)
		}
	}
}
