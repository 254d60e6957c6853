package command

import (
	"cmp"
	"context"
	"flag"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/posener/complete"

	"github.com/kilonova-cloud/kilonova/api/cloud"
)

// completionTimeout limits how long a shell waits for names.
const completionTimeout = 3 * time.Second

// completer proposes the next word of a command for a shell. The word in the command's usage or in
// the help of a flag says what is wanted: FLAVOR stands for flavors, FILE for files, and ID|NAME for the
// resource of the command.
type completer struct {
	*adapter
	word string // of a flag; "" for arguments
}

// flagWords replaces the placeholders of some flags.
var flagWords = map[string]string{"key NAME": "KEYPAIR", "cloud NAME": "CLOUD", "port PORT": "NUMBER",
	"snapshot SNAPSHOT": "VOLUME SNAPSHOT", "server-group GROUP": "SERVER-GROUP",
	"security-group GROUP":     "SECURITY-GROUP",
	"add-security-group GROUP": "SECURITY-GROUP", "remove-security-group GROUP": "SECURITY-GROUP"}

// AutocompleteFlags completes the names and values of flags.
func (a *adapter) AutocompleteFlags() complete.Flags {
	flags := complete.Flags{}
	if a.rawArgs {
		return flags
	}
	a.flagSet(&session{}).VisitAll(func(f *flag.Flag) {
		word, _ := flag.UnquoteUsage(f)
		if flags["-"+f.Name] = (completer{a, cmp.Or(flagWords[f.Name+" "+word], word, "VALUE")}); isBool(f) {
			flags["-"+f.Name] = complete.PredictNothing
		}
	})
	return flags
}

// AutocompleteArgs completes arguments.
func (a *adapter) AutocompleteArgs() complete.Predictor {
	if a.complete != nil || a.rawArgs {
		return a.complete
	}
	return completer{adapter: a}
}

// Predict returns the candidates. It returns none after an error, because a shell cannot show it.
func (c completer) Predict(line complete.Args) []string {
	if strings.HasPrefix(line.Last, "-") {
		return nil
	}
	s := &session{Env: Env{Out: io.Discard, Err: io.Discard}}
	typed := line.Completed
	if c.word != "" {
		typed = typed[:len(typed)-1] // the flag that lacks its value
	}
	args, err := parseInterleaved(c.flagSet(s), typed)
	if err != nil { // the line may name a cloud after the mistake
		return nil
	}
	word := cmp.Or(c.word, c.argumentWord(len(args)))
	switch word {
	case "FILE", "PATH":
		return complete.PredictFiles("*").Predict(line)
	case "CLOUD":
		names, _ := cloud.Names(s.general.options())
		return names
	}
	ctx, cancel := context.WithTimeout(c.ctx, completionTimeout)
	defer cancel()
	return slices.DeleteFunc(s.names(ctx, strings.ToLower(word)), func(name string) bool {
		return !plainWord.MatchString(name) || slices.Contains(args, name)
	})
}

// plainWord matches names that mean nothing to a shell, which inserts candidates without quotes.
var plainWord = regexp.MustCompile(`^[\pL\pN_][\pL\pN_.@+-]*$`)

// argumentWord returns the placeholder of the argument with an index.
func (c completer) argumentWord(index int) string {
	var words []string
	for word := range strings.FieldsSeq(c.usage) {
		if word = strings.Trim(word, "[]"); word != "options" && !strings.HasPrefix(word, "-") {
			words = append(words, word)
		}
	}
	if len(words) == 0 || index >= len(words) && !strings.HasSuffix(words[len(words)-1], "...") {
		return ""
	}
	word := strings.TrimSuffix(words[min(index, len(words)-1)], "...")
	noun, _, hasVerb := strings.CutLast(c.name, " ")
	if hasVerb && (slices.Contains(strings.Split(word, "|"), "ID") || c.name == "keypair delete") {
		return noun
	}
	return word
}

// names returns what the user can call the items of a resource.
func (s *session) names(ctx context.Context, word string) (names []string) {
	r := resources[word]
	if r == nil && word != "host" && word != "job" {
		return nil
	}
	c, err := s.connect(ctx)
	if err != nil {
		return nil
	}
	if r == nil {
		r = &resource{path: "v1/" + word + "s", many: word + "s", idKey: "id", nameKey: "name",
			api: (*connection).nativeAPI}
	}
	in, err := r.api(c)
	if err != nil {
		return nil
	}
	items, _ := r.list(ctx, in, r.query(""), false)
	for _, item := range items {
		name := item.text(r.nameKey)
		names = append(names, pick(plainWord.MatchString(name), name, item.text(r.idKey)))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
