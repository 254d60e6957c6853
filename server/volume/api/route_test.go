package api

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/volume"
)

// TestRoutes compares the routes and their statuses with Cinder's.
func TestRoutes(t *testing.T) {
	t.Parallel()
	variable := regexp.MustCompile(`\{[^}]*\}`)
	key := func(method, path, action string) string {
		return method + " " + variable.ReplaceAllString(cmp.Or(path, "/"), "{}") + " " + action
	}
	served := map[string]string{}
	for _, r := range Services(volume.New(nil, volume.Options{}))[1].Routes {
		served[key(r.Method, r.Path, r.Action)] = fmt.Sprint(cmp.Or(r.Status, http.StatusOK))
	}
	text, err := os.ReadFile("testdata/routes.tsv")
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		if row := strings.Split(strings.TrimSpace(line), "\t"); line[0] != '#' {
			k := key(row[0], row[1], row[2])
			if len(row) > 4 {
				row[3] = ""
			}
			assert.Equal(t, row[3], served[k], k)
			delete(served, k)
		}
	}
	require.Empty(t, served, "routes that Cinder lacks")
}
