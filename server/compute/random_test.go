//go:build !quick

package compute

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPasswordsHaveEachClass(t *testing.T) {
	t.Parallel()
	for range 200 {
		p := RandomPassword()
		for _, class := range []string{"[0-9]", "[A-Z]", "[a-z]"} {
			require.Regexp(t, class, p)
		}
	}
}
