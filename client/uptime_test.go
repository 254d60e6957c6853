package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUptimeHasTheFormThatClientsParse(t *testing.T) {
	t.Parallel()
	got, err := new(uptime).serve(t.Context(), nil)
	require.NoError(t, err)
	require.Regexp(t, `\sup\s+.+,\s+\d+ users?,\s+load average: `, got.Text)
}
