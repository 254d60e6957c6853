package docs

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestPromisesNameExistingTests(t *testing.T) {
	t.Parallel()
	tree := os.DirFS("../..")
	var tests strings.Builder
	require.NoError(t, fs.WalkDir(tree, ".", func(path string, _ fs.DirEntry, _ error) error {
		if !strings.HasSuffix(path, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(tree, path)
		tests.Write(source)
		return err
	}))
	page, err := fs.ReadFile(tree, "website/docs/promises.md")
	require.NoError(t, err)
	names := regexp.MustCompile(`Test\w+`).FindAllString(string(page), -1)
	require.NotEmpty(t, names)
	for _, name := range names {
		assert.True(t, strings.Contains(tests.String(), "func "+name+"("), name)
	}
}
