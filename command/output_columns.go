package command

import (
	"io"
	"reflect"
	"slices"
	"strings"
)

// tableCapture takes the first table of a result instead of printing it.
type tableCapture struct{ rows [][]string }

// Write drops the text around the table.
func (*tableCapture) Write(p []byte) (int, error) { return len(p), nil }

// printColumns prints the columns of -columns. Each is a heading of the usual table, or else a key of
// -json.
func (s *session) printColumns(result any, text func(w io.Writer)) error {
	usual := tableCapture{}
	text(&usual)
	plain, err := plainValue(result)
	if err != nil {
		return err
	}
	items, _ := plain.([]any)
	var headings, keys []string
	if t := reflect.TypeOf(result); t.Kind() == reflect.Slice {
		keys = jsonKeys(t.Elem(), nil)
	}
	if len(usual.rows) > 0 {
		for _, heading := range usual.rows[0] {
			headings = append(headings, columnKey(heading))
		}
	}
	chosen := strings.Split(s.output.columns, ",")
	rows := make([][]string, 1+len(items))
	if !slices.ContainsFunc(chosen, func(c string) bool { return !slices.Contains(headings, columnKey(c)) }) {
		rows = make([][]string, len(usual.rows)) // an item may have several rows
	}
	for _, column := range chosen {
		key := columnKey(column)
		switch at := slices.Index(headings, key); {
		case at >= 0 && len(rows) == len(usual.rows):
			for i := range rows {
				rows[i] = append(rows[i], usual.rows[i][at])
			}
		case slices.Contains(keys, key):
			rows[0] = append(rows[0], headingOf(key))
			for i, item := range items {
				fields, _ := item.(map[string]any)
				rows[i+1] = append(rows[i+1], cellText(fields[key]))
			}
		case at >= 0:
			return usagef("the column %q has several rows for an item (want it only with %s)", column, joined(headings))
		default:
			return usagef("unknown column %q (want some of %s)", column,
				joined(slices.Compact(slices.Sorted(slices.Values(append(keys, headings...))))))
		}
	}
	table(s.Out, rows)
	return nil
}

func columnKey(heading string) string {
	return strings.NewReplacer(" ", "_", "-", "_").Replace(strings.ToLower(strings.TrimSpace(heading)))
}

// jsonKeys returns the keys that the JSON of a struct can have, even those that are left out when
// empty. With seen, it adds those of all structs in the type.
func jsonKeys(t reflect.Type, seen map[reflect.Type]bool) (keys []string) {
	for slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, t.Kind()) {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || seen[t] {
		return nil
	}
	if seen != nil {
		seen[t] = true
	}
	for _, field := range reflect.VisibleFields(t) {
		if key, _, _ := strings.Cut(field.Tag.Get("json"), ","); key != "" && key != "-" {
			if keys = append(keys, key); seen != nil {
				keys = append(keys, jsonKeys(field.Type, seen)...)
			}
		}
	}
	return keys
}
