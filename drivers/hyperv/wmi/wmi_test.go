package wmi

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestQuoting(t *testing.T) {
	t.Parallel()
	require.Equal(t, `''`, Quote(""))
	require.Equal(t, `'it\'s "a" <b> & C:\\d\\\' 5%_['`, Quote(`it's "a" <b> & C:\d\' 5%_[`))
	require.Equal(t, `'Microsoft:A\\[[]1][_][%]\'"<&%'`, Prefix(`Microsoft:A\[1]_%'"<&`))
	require.Equal(t, `'%a[_]\\%'`, Contains(`a_\`))
}

func TestPath(t *testing.T) {
	t.Parallel()
	path := Path(`\\HOST\root\Virtualization\V2:Msvm_X.InstanceID="Microsoft:A\\B"`)
	require.Equal(t, Virtualization, path.Namespace())
	require.Equal(t, Storage, Storage.Class("MSFT_Disk").Namespace())
	require.True(t, path.Is(`\\OTHER\root\virtualization\v2:msvm_x.InstanceID="Microsoft:a\\b"`))
	require.False(t, path.Is(`\\HOST\root\Virtualization\V2:Msvm_X.InstanceID="Microsoft:A"`))
	require.False(t, Path("").Is(""))
}

func TestCodeOf(t *testing.T) {
	t.Parallel()
	err := fmt.Errorf("get: %w", &Error{Code: NotFound, Text: "not found"})
	require.Equal(t, NotFound, CodeOf(err))
	require.EqualError(t, err, "get: not found (0x80041002)")
	require.Zero(t, CodeOf(errors.New("other")))
}

func TestSettingsText(t *testing.T) {
	t.Parallel()
	text, err := Settings{Class: "C", Values: Values{
		"A": true, "B": []uint16{2, 1}, "C": Path(`\\H\n:X.K="v"`), "D": []string{}, "E": uint64(1 << 63),
	}}.Text()
	require.NoError(t, err)
	require.Equal(t, `<INSTANCE CLASSNAME="C">`+
		`<PROPERTY NAME="A" TYPE="boolean"><VALUE>TRUE</VALUE></PROPERTY>`+
		`<PROPERTY.ARRAY NAME="B" TYPE="uint16">`+
		`<VALUE.ARRAY><VALUE>2</VALUE><VALUE>1</VALUE></VALUE.ARRAY></PROPERTY.ARRAY>`+
		`<PROPERTY NAME="C" TYPE="string"><VALUE>\\H\n:X.K=&#34;v&#34;</VALUE></PROPERTY>`+
		`<PROPERTY.ARRAY NAME="D" TYPE="string"><VALUE.ARRAY></VALUE.ARRAY></PROPERTY.ARRAY>`+
		`<PROPERTY NAME="E" TYPE="uint64"><VALUE>9223372036854775808</VALUE></PROPERTY></INSTANCE>`, text)

	for _, value := range []any{1, 1.5, nil, []any{"a"}} {
		_, err := Settings{Class: "C", Values: Values{"A": value}}.Text()
		require.ErrorContains(t, err, "has no CIM type", "%T", value)
	}
}

func TestTextStaysText(t *testing.T) {
	t.Parallel()
	const text = " it's \"a\" </VALUE> &amp; ]]> C:\\d\\ \r\n\té "
	s := Settings{Class: "C", Values: Values{"One": text, "Empty": "", "List": []string{text, ""}}}
	xml, err := s.Text()
	require.NoError(t, err)
	parsed, err := ParseSettings(xml)
	require.NoError(t, err)
	require.Equal(t, s, parsed)

	_, err = ParseSettings("<INSTANCE")
	require.Error(t, err)
}

func TestFlatten(t *testing.T) {
	t.Parallel()
	s, text := Settings{Class: "C"}, `<INSTANCE CLASSNAME="C"></INSTANCE>`
	args := Values{"One": s, "List": []Settings{s, s}, "Other": uint16(2)}
	flat, err := args.Flatten()
	require.NoError(t, err)
	require.Equal(t, Values{"One": text, "List": []string{text, text}, "Other": uint16(2)}, flat)
	require.Equal(t, s, args["One"])

	_, err = Values{"List": []Settings{{Values: Values{"A": 1}}, s}}.Flatten()
	require.Error(t, err)
}

func TestDecode(t *testing.T) {
	t.Parallel()
	type Common struct{ Name string }
	type all struct {
		Common
		Where  Path `wmi:"path"`
		Whole  Object
		State  uint16
		Null   string
		Parts  []Path
		Since  time.Time
		Nested struct{ On bool }
	}
	o := Object{Class: "C", Path: "n:C.K=1", Values: Values{
		"Name": "a", "State": uint64(2), "Null": nil, "Parts": []any{"p"}, "Since": "20240102030405.000006-060",
		"Nested": Object{Values: Values{"On": true}},
	}}
	got, err := Decode[all](o)
	require.NoError(t, err)
	require.Equal(t, all{
		Common{"a"}, o.Path, o, 2, "", []Path{"p"}, time.Date(2024, 1, 2, 4, 4, 5, 6000, time.UTC),
		struct{ On bool }{true},
	}, got)

	_, err = Decode[struct{ Nmae string }](o)
	require.EqualError(t, err, "C has no property Nmae")
	for _, value := range []any{uint64(1 << 16), "2", []any{uint64(2)}, true, int64(2)} {
		_, err = Decode[struct{ State uint16 }](Object{Values: Values{"State": value}})
		require.ErrorContains(t, err, "cannot read", "%T", value)
	}
	_, err = Decode[struct{ Name time.Time }](o)
	require.ErrorContains(t, err, "cannot read")
}
