package all

import (
	"cmp"
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

var record = flag.Bool("record", false, "write the commands of the current format to testdata")

// shape describes the encoding of a type in a format.
func shape(t reflect.Type, f fsm.Format, outer []reflect.Type) string {
	if slices.Contains(outer, t) {
		return "recursive"
	}
	switch outer = append(outer, t); t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return t.Kind().String() + " " + shape(t.Elem(), f, outer)
	case reflect.Struct:
		var fields []string
		for field := range t.Fields() {
			tag := field.Tag.Get("codec")
			since, _ := fsm.FieldFormat(field)
			if since > f && strings.HasSuffix(tag, ",omitempty") || tag == "-" {
				continue
			}
			if field.IsExported() || field.Anonymous {
				fields = append(fields, cmp.Or(tag, field.Name)+" "+shape(field.Type, f, outer))
			}
		}
		slices.Sort(fields)
		return fmt.Sprint(fields)
	}
	return t.Kind().String()
}

// The commands and fields of a format never change, because servers that publish the same format
// must apply a log alike. CONTRIBUTING.md says how to add a format.
func TestFormatsAreFrozen(t *testing.T) {
	t.Parallel()
	for f := fsm.FormatPrevious; f <= fsm.FormatCurrent; f++ {
		var got []byte
		for _, typ := range fsm.Types() {
			if fsm.TypeFormat(typ) <= f {
				fields := shape(reflect.TypeOf(fsm.NewRequest(typ)), f, nil)
				got = fmt.Appendf(got, "%d %s %08x\n", typ, fsm.CommandName(typ), crc32.ChecksumIEEE([]byte(fields)))
			}
		}
		path := fmt.Sprintf("testdata/format%d.txt", f)
		if *record && f == fsm.FormatCurrent {
			require.NoError(t, os.WriteFile(path, got, 0o644))
		}
		want, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Equal(t, string(want), string(got),
			"format %d has changed: a new command needs Since, a new field needs omitempty and the tag since", f)
	}
}
