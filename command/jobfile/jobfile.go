// Package jobfile reads job files. It evaluates their variables and functions, so that servers run no
// expression of a user. They read only plain files.
package jobfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/ext/dynblock"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/bom"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/job"
)

// maxFile limits each file that is read. It is above the limit of a job, because of comments.
const maxFile = 4 * job.MaxBytes

// Input has a job file and the values of its variables.
type Input struct {
	Path     string // - is Stdin
	Stdin    io.Reader
	Vars     map[string]string
	VarFiles []string
	Getenv   func(string) (string, bool)
	plain    bool           // see ReadPlain
	region   hcl.Attributes // the vars of a block region, which override all other values
	meter    *meter
	secrets  secrets
}

// File is a job that was read.
type File struct {
	Spec api.JobSpec // with only its name if Rollout is set
	// Rollout is set for a job with a block multiregion.
	Rollout     *api.RolloutSpec
	name        string
	block       *hcl.Block // nil for the JSON of the API
	multiregion *hcl.Block
	secrets     secrets // which its messages must not show
}

var fileSchema = &hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{{Type: "job", LabelNames: []string{"name"}},
	{Type: "locals"}, {Type: "variable", LabelNames: []string{"name"}}}}

// Read reads a job: HCL, HCL's JSON syntax, or the JSON of the API. If it cannot evaluate the job, the
// error has all mistakes that it can find, one on each line.
func Read(in Input) (*File, error) {
	f := &File{name: in.Path, secrets: secrets{}}
	in.meter, in.secrets = &meter{}, f.secrets
	var text []byte
	var err error
	if in.Path == "-" {
		f.name = "stdin"
		text, err = readText(f.name, in.Stdin)
	} else {
		text, err = readFile(in.Path)
	}
	if err != nil {
		return nil, err
	}
	if isRequest(text) {
		if len(in.Vars)+len(in.VarFiles) > 0 {
			return nil, fmt.Errorf("%s is the JSON of the API, which has no variables", f.name)
		}
		return f, f.decodeRequest(text)
	}
	var mistakes error
	exceeded := in.meter.run(func() {
		if diags := f.decode(text, in); diags.HasErrors() {
			mistakes = f.report(diags)
		}
	})
	if err := cmp.Or(f.join(exceeded), mistakes); err != nil {
		return nil, err
	}
	return f, nil
}

// isRequest reports whether a text is the JSON of the API.
func isRequest(text []byte) bool {
	var top map[string]json.RawMessage
	return json.Unmarshal(text, &top) == nil && (top["groups"] != nil || top["regions"] != nil)
}

func (f *File) decodeRequest(text []byte) error {
	var top struct{ Regions json.RawMessage }
	if json.Unmarshal(text, &top) != nil || top.Regions == nil {
		return decodeExactly(f.name, text, &f.Spec)
	}
	f.Rollout = &api.RolloutSpec{}
	err := decodeExactly(f.name, text, f.Rollout)
	f.Spec.Name = f.Rollout.Name
	return err
}

func decodeExactly[T any](name string, text []byte, to *T) error {
	var anyCase T
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&anyCase); err != nil {
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			line := 1 + bytes.Count(text[:min(int(wrong.Offset), len(text))], []byte("\n"))
			return fmt.Errorf("%s:%d: %s cannot be a JSON %s (want %s)", name, line, wrong.Field, wrong.Value,
				wrong.Type.Kind())
		}
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := body.Unmarshal(text, to); err != nil || !reflect.DeepEqual(*to, anyCase) {
		return fmt.Errorf("%s: a field's name is not in lower case", name)
	}
	return nil
}

func (f *File) decode(text []byte, in Input) hcl.Diagnostics {
	if in.plain {
		if diags := checkPlain(f.name, text); diags.HasErrors() {
			return diags
		}
	}
	top, diags := in.meter.parse(f.name, text)
	if diags.HasErrors() {
		return diags
	}
	content, diags := top.Content(fileSchema)
	scope, ofScope := newScope(content, in)
	blocks := content.Blocks.OfType("job")
	if len(blocks) == 0 {
		return append(append(diags, ofScope...), mistake(top.MissingItemRange(), `missing block job "NAME" { ... }`))
	}
	for _, extra := range blocks[1:] {
		diags = append(diags, mistake(extra.DefRange, "a second job (want one in a file)"))
	}
	f.block, f.Spec.Name = blocks[0], blocks[0].Labels[0]
	if own, rest, _ := f.block.Body.PartialContent(multiregionSchema); len(own.Blocks) > 0 {
		return append(diags, f.decodeRegions(content, own.Blocks, rest, in)...)
	}
	if !in.plain {
		f.block.Body = dynblock.Expand(f.block.Body, scope)
	}
	diags = slices.Concat(diags, ofScope, decodeJob(f.block.Body, scope, &f.Spec, in))
	if !diags.HasErrors() {
		addText(&f.Spec, text, content.Blocks.OfType("variable"), scope)
	}
	return diags
}

// newScope evaluates the variables and locals of a file.
func newScope(content *hcl.BodyContent, in Input) (*hcl.EvalContext, hcl.Diagnostics) {
	scope := &hcl.EvalContext{Functions: functions(filepath.Dir(in.Path), in.meter)}
	diags := setVariables(scope, content.Blocks.OfType("variable"), in)
	return scope, append(diags, setLocals(scope, content.Blocks.OfType("locals"), in.meter)...)
}

// parse parses HCL, or its JSON syntax if the text is an object.
func (m *meter) parse(name string, text []byte) (hcl.Body, hcl.Diagnostics) {
	if diags := checkNesting(hclsyntax.LexConfig(text, name, hcl.InitialPos)); diags.HasErrors() {
		return nil, diags
	}
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		file, diags := hcljson.Parse(text, name)
		return file.Body, diags
	}
	file, diags := hclsyntax.ParseConfig(text, name, hcl.InitialPos)
	if body, ok := file.Body.(*hclsyntax.Body); ok && !diags.HasErrors() {
		m.watch(body)
	}
	return file.Body, diags
}

// parseExpression parses the value of a variable.
func (m *meter) parseExpression(name string, text []byte) (hcl.Expression, hcl.Diagnostics) {
	if diags := checkNesting(hclsyntax.LexExpression(text, name, hcl.InitialPos)); diags.HasErrors() {
		return nil, diags
	}
	expr, diags := hclsyntax.ParseExpression(text, name, hcl.InitialPos)
	if !diags.HasErrors() {
		m.watch(expr)
	}
	return expr, diags
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	return readText(path, file)
}

// readText returns a text without its byte order mark, and with the line ends of Unix.
func readText(name string, r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxFile+1))
	switch {
	case err != nil:
		return nil, err
	case len(text) > maxFile:
		return nil, fmt.Errorf("%s is too large (want at most %d KiB)", name, maxFile>>10)
	}
	text, wasUTF16 := bom.Decode(text)
	switch {
	case wasUTF16 && bytes.ContainsAny(text, "\x00\ufffd"):
		return nil, fmt.Errorf("%s is not text in UTF-8 or UTF-16", name)
	case !utf8.Valid(text):
		return nil, fmt.Errorf("%s is not text in UTF-8", name)
	}
	return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), nil
}
