package api

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// TestScripts runs the files in testdata/scripts. "== NAME" begins a test on a new cloud, "#" a
// comment, and an indented line continues the one before. $NAME is a variable. A request is
//
//	WHO[@VERSION] METHOD PATH [HEADER:VALUE] [BODY] -> STATUS [CHECK...]
//
// A check names a value of the answer by its keys and indexes, such as volumes.0.id. # is the
// length of a list or object, message that of an error, and a name with a capital letter a header.
//
//	NAME=TEXT    the value is TEXT, or prints as that in JSON
//	NAME~REGEXP  the value matches
//	NAME>VAR     sets a variable
//	!NAME        the answer has no such value
//
// The other lines are described at cloud.directive.
func TestScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(filepath.Join("testdata", "scripts", "*.txt"))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, group := range strings.Split("\n"+string(text), "\n== ")[1:] {
			name, script, _ := strings.Cut(group, "\n")
			t.Run(strings.TrimSuffix(filepath.Base(file), ".txt")+"/"+name, func(t *testing.T) {
				t.Parallel()
				newCloud(t).run(script)
			})
		}
	}
}

var (
	continuation = regexp.MustCompile(`\r?\n +`)
	requestLine  = regexp.MustCompile(`^(\S+) ([A-Z]+) (\S+)(?: ([A-Z]\S+))? ?(.*) -> (\d+)(.*)$`)
	checkWord    = regexp.MustCompile(`^(!?)([^=~>]+)([=~>]?)(.*)$`)
)

func (c *cloud) run(script string) {
	c.t.Helper()
	for line := range strings.Lines(continuation.ReplaceAllString(script, " ")) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		m := requestLine.FindStringSubmatch(line)
		if m == nil {
			verb, rest, _ := strings.Cut(c.expand(line), " ")
			c.directive(verb, rest)
			continue
		}
		w := c.send(m[1], m[2], c.expand(m[3]), c.expand(m[5]), c.expand(m[4]))
		require.Equal(c.t, m[6], strconv.Itoa(w.Code), "%s\n%s", line, w.Body)
		for word := range strings.FieldsSeq(m[7]) {
			c.check(w, c.expand(word), line)
		}
	}
}

func (c *cloud) expand(text string) string {
	return os.Expand(text, func(name string) string {
		require.Contains(c.t, c.vars, name, "in %s", text)
		return c.vars[name]
	})
}

// directive runs a line that is not a request:
//
//	finish             the hosts do all their work
//	fail VOLUME        the volume's job fails
//	volume VAR [KEYS]  creates an available volume of 1 GiB as member, with further keys of the body
//	type VAR [SPECS]   creates a type with the name VAR
//	disk VAR VOLUME    an instance gets the volume; VAR is the attachment
//	nodisk VOLUME      an instance cannot get the volume
//	image JSON         stores an images.Image
//	found JSON         every store and volume has these volumes.Manageable
//	policy JSON        replaces the rules of the block "volume" in the policy file
//	sample NAME        sends a sample and compares the answer
func (c *cloud) directive(verb, rest string) {
	c.t.Helper()
	name, more, _ := strings.Cut(rest, " ")
	var err error
	switch verb {
	case "finish":
		err = c.hosts.Finish()
	case "fail":
		err = c.hosts.EndJob(structs.VolumeID(name), structs.Errorf(structs.KindInvalid, "cannot write /srv/file"))
	case "volume":
		keys := strings.TrimSuffix(`"size":1,`+more, ",")
		c.run(fmt.Sprintf("member POST /volumes {\"volume\":{%s}} -> 202 volume.id>%s\nfinish", keys, name))
	case "type":
		c.run(fmt.Sprintf(`admin POST /types {"volume_type":{"name":%q,"extra_specs":{%s}}} -> 200 volume_type.id>%[1]s`,
			name, more))
	case "disk":
		c.vars[name], err = c.giveToInstance(more)
	case "nodisk":
		_, refusal := c.giveToInstance(name)
		require.True(c.t, structs.IsKind(refusal, structs.KindInvalid), "an instance got %s: %v", name, refusal)
	case "image":
		img := &images.Image{ProjectID: project, Visibility: "private", Status: images.ImageActive, SHA512: "sha"}
		err = json.Unmarshal([]byte(rest), img)
		c.putImage(img)
	case "found":
		var found []volumes.Manageable
		err = json.Unmarshal([]byte(rest), &found)
		c.core.HostCalls.Manageable = func(*volumes.ManageableRequest) ([]volumes.Manageable, error) {
			return found, nil
		}
	case "policy":
		var rules *policy.Set
		rules, err = policy.Parse("policy.yaml", []byte(`{"volume":`+rest+`}`), httpapi.PolicyRules(Services(nil)))
		c.rules.Replace(rules)
	case "sample":
		c.sample(name)
	default:
		c.t.Fatalf("invalid line: %s %s", verb, rest)
	}
	require.NoError(c.t, err, "%s %s", verb, rest)
}

func (c *cloud) check(w *httptest.ResponseRecorder, word, line string) {
	c.t.Helper()
	m := checkWord.FindStringSubmatch(word)
	value, found := lookUp(w, m[2])
	context := fmt.Sprintf("%s in %s\n%s", word, line, w.Body)
	require.Equal(c.t, m[1] == "", found, context)
	switch m[3] {
	case "=":
		require.Equal(c.t, m[4], value, context)
	case "~":
		require.Regexp(c.t, m[4], value, context)
	case ">":
		c.vars[m[4]] = value
	}
}

// lookUp returns the value of an answer that a check names.
func lookUp(w *httptest.ResponseRecorder, name string) (string, bool) {
	if name[0] >= 'A' && name[0] <= 'Z' {
		return w.Header().Get(name), w.Header().Get(name) != ""
	}
	var v any
	found := json.Unmarshal(w.Body.Bytes(), &v) == nil
	if whole, _ := v.(object); name == "message" && w.Code >= 400 {
		for _, fault := range whole {
			v = fault
		}
	}
	for step := range strings.SplitSeq(name, ".") {
		list, _ := v.([]any)
		keys, _ := v.(object)
		i, err := strconv.Atoi(step)
		switch {
		case step == "#":
			v, found = len(list)+len(keys), found && v != nil
		case err == nil && i < len(list):
			v = list[i]
		default:
			v, found = keys[step]
		}
	}
	if text, ok := v.(string); ok {
		return text, found
	}
	text, _ := json.Marshal(v)
	return string(text), found
}
