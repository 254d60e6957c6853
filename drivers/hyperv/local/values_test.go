package local

import (
	"reflect"
	"strings"
	"testing"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

func TestFromCOM(t *testing.T) {
	t.Parallel()
	const cimString, cimBool, cimObject = 8, 11, 13
	for _, c := range []struct {
		t        cimType
		in, want any
	}{
		{cimUint8, uint8(200), uint64(200)},
		{cimUint16, int32(32775), uint64(32775)},
		{cimUint16, int16(-32761), uint64(32775)},
		{cimUint32, int32(-1), uint64(1<<32 - 1)},
		{cimUint64, "18446744073709551615", uint64(1<<64 - 1)},
		{cimUint64, uint64(1<<64 - 1), uint64(1<<64 - 1)},
		{cimSint8, int16(-3), int64(-3)},
		{cimSint32, int32(-5), int64(-5)},
		{cimSint64, "-9", int64(-9)},
		{cimUint32, nil, nil},
		{cimString, "12", "12"},
		{cimBool, true, true},
		{cimObject, wmi.Object{Class: "A"}, wmi.Object{Class: "A"}},
		{cimUint16 | cimArray, []any{int32(2), int32(32768)}, []any{uint64(2), uint64(32768)}},
		{cimUint64 | cimArray, []any{"7"}, []any{uint64(7)}},
		{cimString | cimArray, []any{}, []any{}},
		{cimString | cimArray, nil, nil},
	} {
		if got, err := fromCOM(c.t, c.in); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("fromCOM(%d, %#v) = %#v, %v; want %#v", c.t, c.in, got, err, c.want)
		}
	}
	for _, in := range []any{"x", "-1", true, []any{1.5}} {
		if got, err := fromCOM(cimUint64, in); err == nil {
			t.Errorf("fromCOM(uint64, %#v) = %#v, want an error", in, got)
		}
	}
}

func TestToCOM(t *testing.T) {
	t.Parallel()
	type state uint16
	for _, c := range []struct {
		in   any
		want argument
	}{
		{true, argument{vtBool, false, []any{int64(0xFFFF)}}},
		{false, argument{vtBool, false, []any{int64(0)}}},
		{uint8(200), argument{vtUint8, false, []any{int64(200)}}},
		{state(32768), argument{vtInt32, false, []any{int64(32768)}}},
		{uint32(1<<32 - 1), argument{vtInt32, false, []any{int64(1<<32 - 1)}}},
		{int32(-2), argument{vtInt32, false, []any{int64(-2)}}},
		{uint64(1 << 40), argument{vtString, false, []any{"1099511627776"}}},
		{[]wmi.Path{"a", "b"}, argument{vtString, true, []any{"a", "b"}}},
		{[]byte{1}, argument{vtUint8, true, []any{int64(1)}}},
		{[]string{}, argument{vtString, true, nil}},
	} {
		if got, err := toCOM(c.in); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("toCOM(%#v) = %#v, %v; want %#v", c.in, got, err, c.want)
		}
	}
	for _, in := range []any{4711, []any{"4711"}, [][]string{{"4711"}}, nil} {
		if _, err := toCOM(in); err == nil || strings.Contains(err.Error(), "4711") {
			t.Errorf("toCOM(%#v): %v, want an error without the value", in, err)
		}
	}
}

func TestReturnCode(t *testing.T) {
	t.Parallel()
	for value, want := range map[any]uint32{nil: 0, uint64(4096): 4096, int64(-1): 1<<32 - 1} {
		out := wmi.Values{"ReturnValue": value}
		if got := returnCode(out); got != want || len(out) != 0 {
			t.Errorf("returnCode(%v) = %d and leaves %v, want %d", value, got, out, want)
		}
	}
	if got := returnCode(nil); got != 0 {
		t.Errorf("returnCode(nil) = %d", got)
	}
}

func TestPaths(t *testing.T) {
	t.Parallel()
	const disk = `\\HOST\root\virtualization\v2:Disk.ID="Microsoft:a.b\\0"`
	for path, want := range map[wmi.Path][2]string{
		disk:                   {`Disk.ID="Microsoft:a.b\\0"`, "Disk"},
		`root\cimv2:Single=@`:  {"Single=@", "Single"},
		wmi.SMB.Class("Share"): {"Share", "Share"},
	} {
		if object, class := relative(path); [2]string{object, class} != want {
			t.Errorf("relative(%s) = %s, %s; want %s", path, object, class, want)
		}
	}
	const query = `ASSOCIATORS OF {Disk.ID="Microsoft:a.b\\0"}`
	for names, want := range map[[2]string]string{
		{"", ""}:   query,
		{"A", ""}:  query + " WHERE AssocClass = A",
		{"A", "B"}: query + " WHERE AssocClass = A ResultClass = B",
	} {
		if got := associators(disk, names[0], names[1]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestDescriptionHasNoArguments(t *testing.T) {
	t.Parallel()
	args := wmi.Values{"ChapSecret": "hunter2", "ChapUsername": "hunt", "NodeAddress": "unt",
		"Empty": "", "Port": uint16(1), "Null": nil}
	if got, want := withoutArguments("hunter2 is too short", args), "<ChapSecret> is too short"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
