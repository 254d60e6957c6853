package command

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"text/template"

	"golang.org/x/term"

	"github.com/kilonova-cloud/kilonova/internal/termtext"
)

// outputFlags are -json, -t and -columns.
type outputFlags struct {
	json     bool
	template string
	columns  string
	parsed   *template.Template
	// repeatable says that the command only reads, so that a failed template loses nothing.
	repeatable bool
	secret     bool // the result cannot be shown again
}

func (o *outputFlags) register(set *flag.FlagSet) {
	set.BoolVar(&o.json, "json", false, "Print the result as JSON")
	set.StringVar(&o.template, "t", "", "Format the result with a Go `TEMPLATE`; field names are those of -json")
}

func (o *outputFlags) check() error {
	if o.json && o.template != "" {
		return usagef("-json conflicts with -t (want only one of them)")
	}
	if o.columns != "" && (o.json || o.template != "") {
		return usagef("-columns conflicts with -json and -t (want only one of them)")
	}
	if o.template == "" {
		return nil
	}
	var err error
	o.parsed, err = template.New("-t").Funcs(template.FuncMap{"json": jsonText}).Parse(o.template)
	if err != nil {
		return usagef("%v", err)
	}
	return nil
}

func jsonText(v any) (string, error) {
	text, err := json.Marshal(v)
	return string(text), err
}

// print writes a result in the format of the flags. text writes the default format.
func (s *session) print(result any, text func(w io.Writer)) error {
	var out bytes.Buffer
	switch {
	case s.output.json:
		return s.printJSON(result)
	case s.output.parsed != nil:
		if err := s.output.execute(&out, result); err != nil {
			if !s.output.repeatable && s.printJSON(result) == nil {
				err = fmt.Errorf("%w; the command has run, and has printed its result as JSON", err)
			}
			return fmt.Errorf("print through -t: %w", err)
		}
		_, err := fmt.Fprintln(s.Out, out.String())
		return err
	case s.output.columns != "":
		return s.printColumns(result, text)
	}
	text(&out)
	_, err := io.WriteString(s.Out, termtext.Clean(out.String()))
	return err
}

func (s *session) printJSON(result any) error {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(result); err != nil {
		return err
	}
	_, err := s.Out.Write(termtext.EscapeJSON(out.Bytes()))
	return err
}

var missingKey = regexp.MustCompile(`map has no entry for key "(.*)"$`)

// execute writes a result with the template. It refuses to print a key that no such result has.
func (o *outputFlags) execute(out *bytes.Buffer, result any) error {
	plain, err := plainValue(result)
	if err != nil {
		return err
	}
	err = o.parsed.Option("missingkey=default").Execute(out, plain)
	if err != nil || !o.secret && !strings.Contains(out.String(), "<no value>") {
		return err
	}
	key := missingKey.FindStringSubmatch(fmt.Sprint(o.parsed.Option("missingkey=error").Execute(io.Discard, plain)))
	if key != nil && !slices.Contains(jsonKeys(reflect.TypeOf(result), map[reflect.Type]bool{}), key[1]) {
		return fmt.Errorf("the result has no key %q (want one that -json shows)", key[1])
	}
	return nil
}

// plainValue converts v to maps and lists, so that templates use the field names of -json.
func plainValue(v any) (plain any, err error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(strings.NewReader(string(text)))
	decoder.UseNumber()
	err = decoder.Decode(&plain)
	return plain, err
}

// table writes rows in columns; the first row is the heading.
func table(w io.Writer, rows [][]string) {
	if capture, ok := w.(*tableCapture); ok {
		if capture.rows == nil {
			capture.rows = rows
		}
		return
	}
	out := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		for i, cell := range row {
			row[i] = printable(cell)
		}
		_, _ = fmt.Fprintln(out, strings.Join(row, "\t"))
	}
	_ = out.Flush()
}

// details writes names and values in two columns.
func details(w io.Writer, pairs [][2]string) {
	width := 0
	for _, p := range pairs {
		width = max(width, len(p[0]))
	}
	for _, p := range pairs {
		_, _ = fmt.Fprintf(w, "%-*s = %s\n", width, p[0], printable(p[1]))
	}
}

// printable returns a value for one line of a terminal. Users and hosts choose names, and could forge
// rows or send escape sequences with them.
func printable(value string) string {
	return cmp.Or(strings.Join(strings.FieldsFunc(value, termtext.IsControl), " "), "-")
}

// notef writes a note for people.
func (s *session) notef(format string, args ...any) {
	_, _ = fmt.Fprintln(s.Err, termtext.Clean(fmt.Sprintf(format, args...)))
}

// forOut returns a text of a user or a guest for stdout. A terminal gets its controls as escapes, and a file or a pipe
// gets it unchanged.
func (s *session) forOut(text string) string {
	file, ok := s.Out.(*os.File)
	if !ok || !term.IsTerminal(int(file.Fd())) {
		return text
	}
	return termtext.Escape(text)
}

// printRaw is print for a result whose plain form is a text for forOut.
func (s *session) printRaw(result any, text string) error {
	if s.output.json || s.output.parsed != nil {
		return s.print(result, nil)
	}
	_, err := io.WriteString(s.Out, s.forOut(text))
	return err
}
