package native

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAllowedRules(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, body, _ := w.get("/policy/allowed?rule=add_image&rule=publicize_image&rule=network/create_subnet", "p1")
	require.JSONEq(t, `{"rules": {"add_image": true, "publicize_image": false, "network/create_subnet": true}}`, body)
	_, body, _ = w.get("/policy/allowed", "admin")
	require.Contains(t, body, `"publicize_image":true`)
	code, body, _ := w.get("/policy/allowed?rule=create_subnet", "p1")
	require.Equal(t, 400, code)
	require.Contains(t, body, "unknown rule")
}
