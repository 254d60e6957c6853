package job

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
)

var quotedText = lazyregexp.New(`"(?:[^"\\]|\\.)*"`)

// Hide takes sensitive texts out of a message, and also the parts of them that it quotes.
func Hide(message string, texts []string) string {
	const placeholder = "(sensitive)"
	message = quotedText().ReplaceAllStringFunc(message, func(quoted string) string {
		part, _ := strconv.Unquote(quoted) // "" if the quotes belong to two texts
		if part != "" && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, part) }) {
			return placeholder
		}
		return quoted
	})
	for _, text := range texts {
		if text != "" && strings.Contains(message, text) {
			// A short text, such as 1, must not hide parts of other words.
			alone := regexp.MustCompile(`(^|\W)` + regexp.QuoteMeta(text) + `($|\W)`)
			message = alone.ReplaceAllString(message, "${1}"+placeholder+"${2}")
		}
	}
	return message
}

// hide takes the sensitive texts of a spec out of its problems.
func (p Problems) hide(spec *api.JobSpec) {
	if len(p) == 0 || spec.Source == nil {
		return
	}
	encoded, _ := json.Marshal(spec) // it has only texts and numbers
	var texts []string
	for _, quoted := range quotedText().FindAllString(string(encoded), -1) {
		var text string
		if json.Unmarshal([]byte(quoted), &text) == nil && slices.Contains(spec.Source.Sensitive, SensitiveHash(text)) {
			texts = append(texts, text)
		}
	}
	for i := range p {
		p[i].Message = Hide(p[i].Message, texts)
	}
}
