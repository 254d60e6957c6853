package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

func TestUptimeHasTheFormThatClientsParse(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "uptime")
	got, err := new(uptime).serve(t.Context(), nil)
	require.NoError(t, err)
	require.Regexp(t, `\sup\s+.+,\s+\d+ users?,\s+load average: `, got.Text)
}
