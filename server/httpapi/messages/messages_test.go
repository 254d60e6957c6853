package messages

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTranslate(t *testing.T) {
	t.Parallel()
	const english, translated = "Flavor 7%s could not be found.", "Die Variante 7%s wurde nicht gefunden."
	for _, header := range []string{"de", "de-CH", "fr, de;q=0.8, en;q=0.5"} {
		text, tag := Translate(english, header)
		assert.Equal(t, []string{translated, "de"}, []string{text, tag}, header)
	}
	for _, header := range []string{"", "*", "fr", "en-GB, de;q=0.9", "de;q=0", ";;=", strings.Repeat("de,", 100)} {
		text, tag := Translate(english, header)
		assert.Equal(t, []string{english, "en"}, []string{text, tag}, header)
	}
	_, tag := Translate("Flavor with name x could not be found.", "de")
	assert.Equal(t, "en", tag)
}

// TestCataloguesMatchTheSource fails if a message was changed or removed, and its translation was not.
func TestCataloguesMatchTheSource(t *testing.T) {
	t.Parallel()
	var all strings.Builder
	for _, root := range []string{"../../../server", "../../../nomadlike"} {
		require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && (strings.HasSuffix(path, "test") || d.Name() == "messages"):
				return fs.SkipDir
			case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			text, err := os.ReadFile(path)
			all.Write(text)
			return err
		}))
	}
	source := regexp.MustCompile(`" ?\+\s+"`).ReplaceAllString(all.String(), "") // joins the lines of long strings
	for _, tag := range languages[1:] {
		for _, e := range catalogues[tag]() {
			assert.True(t, strings.Contains(source, strconv.Quote(e.source)), "%s: no code has %q", tag, e.source)
			text, _ := Translate(verb.ReplaceAllString(e.source, "x"), tag.String())
			assert.Equal(t, strings.ReplaceAll(e.translation, "%s", "x"), text)
		}
	}
}
