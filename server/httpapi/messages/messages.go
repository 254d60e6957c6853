// Package messages translates the commonest error messages of the APIs. It recognizes a finished message by its
// format, so the code that makes errors needs to know no language.
package messages

import (
	"cmp"
	_ "embed" // for the catalogues
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"

	"golang.org/x/text/language"
)

//go:embed de.json
var german []byte

// languages has the language of the source first. Each other one has a catalogue.
var (
	languages  = []language.Tag{language.English, language.German}
	catalogues = map[language.Tag]func() []entry{
		language.German: sync.OnceValue(func() []entry { return load(german) }),
	}
	matcher = language.NewMatcher(languages)
)

// entry is a message of a catalogue. Both formats have the same number of verbs.
type entry struct {
	source, translation string
	pattern             *regexp.Regexp
}

var verb = regexp.MustCompile(`%[sdv]`)

// load returns the entries of an embedded catalogue, longest first, because a longer format is more specific.
func load(text []byte) (entries []entry) {
	var file struct{ Messages map[string]string }
	if err := json.Unmarshal(text, &file); err != nil {
		panic("messages: " + err.Error())
	}
	for _, source := range slices.Sorted(maps.Keys(file.Messages)) {
		value := `(.*?)`
		if len(verb.FindAllString(source, -1)) == 1 {
			value = `(\S*)` // "Flavor %s could not be found." must not match "Flavor with name x could not be found."
		}
		entries = append(entries, entry{source, file.Messages[source],
			regexp.MustCompile(`(?s)^` + verb.ReplaceAllLiteralString(regexp.QuoteMeta(source), value) + `$`)})
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(len(b.source), len(a.source)) })
	return entries
}

// maxHeader limits the bytes of Accept-Language that are parsed.
const maxHeader = 256

// Translate returns the message in the language that an Accept-Language header prefers, and the tag of that
// language. If there is no such translation or the header is invalid, it returns the message itself and "en".
func Translate(message, acceptLanguage string) (text, tag string) {
	if acceptLanguage == "" || len(acceptLanguage) > maxHeader {
		return message, "en"
	}
	wanted, _, _ := language.ParseAcceptLanguage(acceptLanguage)
	_, i, confidence := matcher.Match(wanted...)
	if i == 0 || confidence == language.No {
		return message, "en"
	}
	for _, e := range catalogues[languages[i]]() {
		if found := e.pattern.FindStringSubmatch(message); found != nil {
			var values []any
			for _, v := range found[1:] {
				values = append(values, v)
			}
			return fmt.Sprintf(e.translation, values...), languages[i].String()
		}
	}
	return message, "en"
}
