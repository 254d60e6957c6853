//go:build !quick

package msgpack_test

import (
	"io"
	"math"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	_ "github.com/kilonova-cloud/kilonova/nomadlike/entity/all"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs/msgpack"
)

type inner struct {
	Deep uint16 `codec:"deep,omitempty"`
	_    int
}

type level int32

type edit struct{ Set map[string]string }

func (e edit) IsZero() bool { return len(e.Set) == 0 }

type shadowing struct {
	inner
	Deep string `codec:"deep"`
}

// odd has the cases that the types of the state may lack.
type odd struct {
	inner
	Small     int8
	Named     *level
	Levels    map[string]level
	Prefix    netip.Prefix
	Ratio     float64              `codec:",omitempty"`
	Narrow    float32              `json:"narrow"`
	Skipped   string               `codec:"-"`
	Edit      edit                 `codec:",omitempty"`
	Inner     inner                `codec:",omitempty"`
	WithList  struct{ List []int } `codec:",omitempty"`
	Address   netip.Addr           `codec:",omitempty"`
	At        time.Time            `codec:",omitempty"`
	Twice     **string
	Numbers   map[int]string
	Nested    map[string]*odd
	Array     [2]byte
	Shared    map[string]string `shared:"true"`
	SharedInt []int64           `shared:"true"`
	Then      []int64
	Shadowing shadowing
}

// fill gives v a random value. Many parts of it are zero or empty.
func fill(rng *rand.Rand, v reflect.Value, depth int) {
	size := []int{0, 1, 2, 15, 16, 31, 32, 255, 256}[rng.IntN(9)]
	switch {
	case depth > 6, depth > 0 && rng.IntN(3) == 0:
	case v.CanInt() && rng.IntN(2) == 0: // near each other, like times, or at both ends of the range
		v.SetInt([]int64{1 << 60, math.MaxInt64}[size/256] + int64(rng.Uint64())>>(30+rng.IntN(34)))
	case v.CanInt():
		v.SetInt(int64(rng.Uint64()) >> rng.IntN(64))
	case v.CanUint():
		v.SetUint(rng.Uint64() >> rng.IntN(64))
	case v.CanFloat():
		v.SetFloat([]float64{math.Copysign(0, -1), 1.5}[rng.IntN(2)])
	case v.Type() == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.AddrFrom4([4]byte{10, byte(size)})))
	case v.Type() == reflect.TypeFor[netip.Prefix]():
		v.Set(reflect.ValueOf(netip.PrefixFrom(netip.AddrFrom16([16]byte{0xfd}), size)))
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(size), 0)))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		const id = "0f8fad5b-d9cb-469f-a165-70867728950e"
		v.SetString([]string{id, strings.ToUpper(id), id[:35] + "-", id[:34] + strconv.Itoa(10+rng.IntN(90)),
			"req-" + id, "req-" + id[1:], strings.Repeat("c0", size), strings.Repeat("a", size),
			strings.Repeat("z", size)}[rng.IntN(9)])
	default:
		fillParts(rng, v, size%(3+16/(depth*depth+1)), depth+1)
	}
}

func fillParts(rng *rand.Rand, v reflect.Value, n, depth int) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(rng, v.Elem(), depth)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fill(rng, v.Index(i), depth)
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range n {
			key, elem := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			fill(rng, key, 0)
			fill(rng, elem, depth)
			v.SetMapIndex(key, elem)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || f.Anonymous {
				fill(rng, v.Field(i), depth)
			}
		}
	}
}

func random(rng *rand.Rand, t reflect.Type) any {
	p := reflect.New(t)
	fill(rng, p.Elem(), 0)
	return p.Interface()
}

// requireSameDecoding compares the value, or the error, with that of go-msgpack.
func requireSameDecoding(t *testing.T, d *msgpack.Decoder, of reflect.Type, data []byte) {
	want, got := reflect.New(of).Interface(), reflect.New(of).Interface()
	if wantErr, err := msgpack.LibraryDecode(data, want), d.Decode(data, got); wantErr != nil {
		require.EqualError(t, err, wantErr.Error())
	} else if require.NoError(t, err); !reflect.DeepEqual(want, got) { // NaN differs from itself
		wantBytes, _ := msgpack.LibraryEncode(want)
		gotBytes, _ := msgpack.LibraryEncode(got)
		require.Equal(t, wantBytes, gotBytes, "%v", of)
	}
}

// hasStructInMap reports whether a value of the type can have a map whose entries are structs.
func hasStructInMap(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		return t.Elem().Kind() == reflect.Struct || hasStructInMap(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return hasStructInMap(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if hasStructInMap(f.Type, seen) {
				return true
			}
		}
	}
	return false
}

// requireSameAfterDamage changes a byte of data. That can rename a field, so only the errors are compared
// for the types to which TestMissingFieldInMapIsZero applies.
func requireSameAfterDamage(t *testing.T, rng *rand.Rand, d *msgpack.Decoder, of reflect.Type, data []byte) {
	data[rng.IntN(len(data))] = byte(rng.IntN(256))
	if hasStructInMap(of, map[reflect.Type]bool{}) && msgpack.LibraryDecode(data, reflect.New(of).Interface()) == nil {
		require.NoError(t, d.Decode(data, reflect.New(of).Interface()))
		return
	}
	requireSameDecoding(t, d, of, data)
}

// go-msgpack takes such a field from the previous entry.
func TestMissingFieldInMapIsZero(t *testing.T) {
	t.Parallel()
	data, err := msgpack.Encode(map[string]map[string]uint16{"a": {"deep": 7}, "b": {"renamed": 8}})
	require.NoError(t, err)
	var got map[string]inner
	require.NoError(t, msgpack.Decode(data, &got))
	require.Equal(t, map[string]inner{"a": {Deep: 7}, "b": {}}, got)
}

// requirePacks checks that a packed value is as good as an encoded one.
func requirePacks(t *testing.T, v any, encoded []byte) {
	packed, err := msgpack.Pack(v)
	require.NoError(t, err)
	of := reflect.TypeOf(v).Elem()
	want, got := reflect.New(of).Interface(), reflect.New(of).Interface()
	require.NoError(t, msgpack.LibraryDecode(encoded, want))
	msgpack.Unpack(packed, got)
	require.Equal(t, want, got)
	require.Equal(t, encoded, msgpack.AppendPacked(nil, of, packed))
	stored, err := msgpack.Encode(msgpack.ShapeOf(of))
	require.NoError(t, err)
	var shape msgpack.Shape
	require.NoError(t, msgpack.Decode(stored, &shape))
	require.Equal(t, encoded, shape.Expander()(nil, packed))
}

// requireSparse checks that this version and older ones decode the same value from both encodings.
func requireSparse(t *testing.T, v any, encoded []byte) {
	sparse, err := msgpack.EncodeSparse(v)
	require.NoError(t, err)
	of := reflect.TypeOf(v).Elem()
	for _, decode := range []func([]byte, any) error{msgpack.Decode, msgpack.LibraryDecode} {
		want, got := reflect.New(of).Interface(), reflect.New(of).Interface()
		require.NoError(t, decode(encoded, want))
		require.NoError(t, decode(sparse, got))
		require.Equal(t, want, got)
	}
}

func TestSparseLeavesOutZeroFields(t *testing.T) {
	t.Parallel()
	got, err := msgpack.EncodeSparse(&odd{Small: 1})
	require.NoError(t, err)
	require.Equal(t, "\x81\xa5Small\x01", string(got))
}

func TestAgreesWithLibrary(t *testing.T) {
	t.Parallel()
	types := []reflect.Type{reflect.TypeFor[instances.WorkBatch](), reflect.TypeFor[networks.HostView](),
		reflect.TypeFor[volumes.Volume](), reflect.TypeFor[[]string](), reflect.TypeFor[uint64]()}
	for _, typ := range fsm.Types() {
		types = append(types, reflect.TypeOf(fsm.NewRequest(typ)).Elem())
	}
	for range 30 {
		types = append(types, reflect.TypeFor[odd]())
	}
	rng, d := rand.New(rand.NewPCG(1, 1)), msgpack.NewDecoder(64)
	for i := range 20 * len(types) {
		of := types[i%len(types)]
		v := random(rng, of)
		want, err := msgpack.LibraryEncode(v)
		require.NoError(t, err)
		got, err := msgpack.Encode(v)
		require.NoError(t, err)
		require.Equal(t, want, got, "%v", of)

		n, err := msgpack.Len(append(got, 1))
		require.NoError(t, err)
		require.Len(t, got, n)
		_, err = msgpack.Len(got[:rng.IntN(n)])
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)

		requireSameDecoding(t, d, of, got)
		require.False(t, d.Failed(), "%v", of)
		requirePacks(t, v, got)
		requireSparse(t, v, got)
		requireSameAfterDamage(t, rng, d, of, got)
	}
}

// A program that lacks fields reads the messages of a newer one without go-msgpack, which is slow.
func TestUnknownFields(t *testing.T) {
	t.Parallel()
	type older struct {
		Networks []struct {
			MTU   int                 `codec:"mtu"`
			Ports []networks.HostPort `codec:"p"`
		} `codec:"n"`
	}
	rng, d := rand.New(rand.NewPCG(1, 1)), msgpack.NewDecoder(64)
	for range 2000 {
		data, err := msgpack.Encode(random(rng, reflect.TypeFor[networks.HostView]()))
		require.NoError(t, err)
		requireSameDecoding(t, d, reflect.TypeFor[older](), data)
		require.False(t, d.Failed())
		requireSameAfterDamage(t, rng, d, reflect.TypeFor[older](), data)
	}
}

func TestRawIsCopied(t *testing.T) {
	t.Parallel()
	part, err := msgpack.Encode(inner{Deep: 7})
	require.NoError(t, err)
	want, err := msgpack.Encode([]*inner{{Deep: 7}, nil})
	require.NoError(t, err)
	for _, encode := range []func(any) ([]byte, error){msgpack.Encode, msgpack.LibraryEncode} {
		got, err := encode([]msgpack.Raw{part, nil})
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	requireSameDecoding(t, msgpack.NewDecoder(8), reflect.TypeFor[struct {
		Deep msgpack.Raw `codec:"deep"`
	}](), part)
}

func FuzzDecode(f *testing.F) {
	rng, of := rand.New(rand.NewPCG(1, 1)), reflect.TypeFor[odd]()
	for range 10 {
		data, _ := msgpack.Encode(random(rng, of))
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) { requireSameDecoding(t, msgpack.NewDecoder(8), of, data) })
}

func TestEqualValuesShareMemory(t *testing.T) {
	t.Parallel()
	type record struct {
		Name   string
		Own    map[string]string
		Tagged map[string]string `shared:"true"`
	}
	data, err := msgpack.Encode(record{Name: "name", Own: map[string]string{}, Tagged: map[string]string{"k": "v"}})
	require.NoError(t, err)
	var a, b record
	d := msgpack.NewDecoder(1 << 20)
	require.NoError(t, d.Decode(data, &a))
	require.NoError(t, d.Decode(data, &b))
	require.Same(t, unsafe.StringData(a.Name), unsafe.StringData(b.Name))
	require.Equal(t, reflect.ValueOf(a.Tagged).Pointer(), reflect.ValueOf(b.Tagged).Pointer())
	require.NotEqual(t, reflect.ValueOf(a.Own).Pointer(), reflect.ValueOf(b.Own).Pointer())
}

func BenchmarkInstance(b *testing.B) {
	v := random(rand.New(rand.NewPCG(2, 1)), reflect.TypeFor[instances.Instance]())
	data, _ := msgpack.Encode(v)
	for name, f := range map[string]func(){
		"encode":         func() { _, _ = msgpack.Encode(v) },
		"encode-library": func() { _, _ = msgpack.LibraryEncode(v) },
		"decode":         func() { _ = msgpack.Decode(data, new(instances.Instance)) },
		"decode-library": func() { _ = msgpack.LibraryDecode(data, new(instances.Instance)) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
		})
	}
}
