package docs

import (
	"bytes"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/html"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	program "github.com/kilonova-cloud/kilonova/version"
)

// TestSite builds the site, and follows each link that stays within it.
func TestSite(t *testing.T) {
	testtool.Slow(t)
	testtool.Need(t, "mkdocs")
	t.Parallel()
	dir := t.TempDir()
	out, err := exec.Command("../../scripts/site", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	site := os.DirFS(dir)
	index, err := fs.ReadFile(site, "search/search_index.json")
	require.NoError(t, err)
	require.Contains(t, string(index), "bridge_mappings")
	assert.False(t, bytes.Contains(index, []byte("```")), "a code block is not rendered (want it indented by 4 spaces)")
	first, err := fs.ReadFile(site, "index.html")
	require.NoError(t, err)
	require.Contains(t, string(first), "Kilonova "+program.Number()+"<")

	targets, links := map[string]bool{}, map[string]string{}
	require.NoError(t, fs.WalkDir(site, ".", func(file string, _ fs.DirEntry, err error) error {
		targets[file+"#"] = true
		if path.Ext(file) != ".html" || file == "404.html" {
			return err
		}
		text, err := site.Open(file)
		require.NoError(t, err)
		defer text.Close()
		page, err := html.Parse(text)
		require.NoError(t, err)
		for node := range page.Descendants() {
			for _, a := range node.Attr {
				to, err := url.Parse(a.Val)
				switch {
				case a.Key == "id":
					targets[file+"#"+a.Val] = true
				case a.Key != "href" && a.Key != "src" || err == nil && to.Host != "":
				case assert.NoError(t, err, file):
					resolved := (&url.URL{Path: "/" + file}).ResolveReference(to)
					links[path.Join(".", resolved.Path)+"#"+to.Fragment] = file
				}
			}
		}
		return nil
	}))
	require.Contains(t, links, "install.html#ports")
	for link, from := range links {
		assert.True(t, targets[link], "%s links to %s, which does not exist", from, link)
	}
}

func TestChangelogBeginsWithTheVersion(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../CHANGELOG.md")
	require.NoError(t, err)
	require.Equal(t, "## "+program.Version, string(regexp.MustCompile(`(?m)^## \S+`).Find(text)))
}
