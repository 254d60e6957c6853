package command

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"time"
)

// A view is a struct that says how commands print a resource. Its fields have these tags:
//
//	json    the key for -json, -t and -columns
//	api     the key in the API's record, if it is another one
//	column  the heading in the table of a list; without it, the table lacks the field

// viewOf fills a view from a record.
func viewOf[V any](item record) (view V, err error) {
	for field, value := range reflect.ValueOf(&view).Elem().Fields() {
		key := cmp.Or(field.Tag.Get("api"), field.Tag.Get("json"))
		if raw := item[key]; raw != nil && string(raw) != `""` { // Nova has "" for some numbers
			if err := json.Unmarshal(raw, value.Addr().Interface()); err != nil {
				return view, fmt.Errorf("decode the field %s: %w", key, err)
			}
		}
	}
	return view, nil
}

// printList prints records as a table of views.
func printList[V any](s *session, items []record) error {
	views, rows := make([]V, len(items)), make([][]string, 1+len(items))
	for i, item := range items {
		var err error
		if views[i], err = viewOf[V](item); err != nil {
			return err
		}
	}
	for field := range reflect.TypeFor[V]().Fields() {
		if heading := field.Tag.Get("column"); heading != "" {
			rows[0] = append(rows[0], heading)
			for i := range views {
				rows[i+1] = append(rows[i+1], cellText(reflect.ValueOf(views[i]).FieldByIndex(field.Index).Interface()))
			}
		}
	}
	return s.print(views, func(w io.Writer) { table(w, rows) })
}

// printItem prints a record that a command has made or changed: its id and name, or the view.
func printItem[V any](s *session, r *resource, item record) error {
	view, err := viewOf[V](item)
	if err != nil {
		return err
	}
	return s.print(view, func(w io.Writer) {
		_, _ = fmt.Fprintf(w, "%s  %s\n", item.text(r.idKey), printable(item.text(r.nameKey)))
	})
}

// printDetails prints all fields of a view.
func printDetails[V any](s *session, item record) error {
	view, err := viewOf[V](item)
	if err != nil {
		return err
	}
	var pairs [][2]string
	for field, value := range reflect.ValueOf(view).Fields() {
		pairs = append(pairs, [2]string{cmp.Or(field.Tag.Get("column"), headingOf(field.Tag.Get("json"))),
			cellText(value.Interface())})
	}
	return s.print(view, func(w io.Writer) { details(w, pairs) })
}

// headingOf returns the heading for a key of -json.
func headingOf(key string) string {
	words := strings.Split(key, "_")
	for i, word := range words {
		words[i] = cmp.Or(map[string]string{"id": "ID", "mib": "MiB", "gib": "GiB", "vcpus": "VCPUs"}[word], word)
	}
	text := strings.Join(words, " ")
	return strings.ToUpper(text[:min(1, len(text))]) + text[min(1, len(text)):]
}

// cellText formats a value for a table.
func cellText(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case bool:
		return yesNo(v)
	case time.Time:
		return moment(v)
	case fmt.Stringer:
		return v.String()
	}
	var parts []string
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Slice:
		for _, element := range v.Seq2() {
			parts = append(parts, cellText(element.Interface()))
		}
	case reflect.Map:
		for key, element := range v.Seq2() {
			parts = append(parts, key.String()+"="+cellText(element.Interface()))
		}
		slices.Sort(parts)
	default:
		return fmt.Sprint(value)
	}
	return joined(parts)
}

// size is a number of bytes that tables show with a unit.
type size int64

func (n size) String() string { return byteSize(int64(n)) }

// timeText is a time in the form of RFC 3339, or "". Tables show it to the second.
type timeText string

func (t timeText) String() string {
	parsed, err := time.Parse(time.RFC3339, string(t))
	return pick(err == nil, moment(parsed), string(t))
}
