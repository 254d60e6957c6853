package native

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOperationsOfAHostAreForAdministrators(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	id := string(w.create("p1", "vm"))
	w.core.Drive(nil)
	_, body, _ := w.get("/operations?host=node1", "admin")
	require.Contains(t, body, id)
	_, body, _ = w.get("/operations?host=node1", "p1")
	require.JSONEq(t, `{"operations": []}`, body)
}
