package clip

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLongTextsKeepTheirEndsAndWholeCharacters(t *testing.T) {
	t.Parallel()
	require.Equal(t, "short", Middle("short", 5))
	require.Equal(t, "abc ... xyz", Middle("abc"+strings.Repeat("-", 100)+"xyz", 11))
	require.Equal(t, "é ... é", Middle(strings.Repeat("é", 100), 11))
	require.Equal(t, "one\n", Line("one\n", 11))
	require.Equal(t, "one ...", Line("one\ntwo", 11))
}
