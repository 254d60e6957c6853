package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSecondImageOfOneNameIsDeleted(t *testing.T) {
	newCloud(t).login()
	create := func() result {
		return runWith(t, t.Context(), "disk", "image", "create", "-disk-format", "raw", "-t", "{{.id}}", "twice", "-")
	}
	first := create()
	require.NotContains(t, first.err, "Warning")
	require.Contains(t, create().err, "kilonova image delete "+strings.TrimSpace(first.out))
	require.Contains(t, run(t, "image", "delete", "twice").err, "2 images are named")
	require.Zero(t, run(t, "image", "delete", strings.TrimSpace(first.out)).code)
	require.Zero(t, run(t, "image", "delete", "twice").code)
	require.Equal(t, "[]", strings.TrimSpace(run(t, "image", "list", "-json").out))
}
