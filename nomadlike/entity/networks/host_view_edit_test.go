package networks

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPortsCompareEveryField fails for a new field that samePort or sameRemote overlooks. Its changes
// would never reach the hosts.
func TestPortsCompareEveryField(t *testing.T) {
	t.Parallel()
	requireEveryField(t, samePort)
	requireEveryField(t, sameRemote)
	requireEveryField(t, (*Member).equal)
}

func requireEveryField[T any](t *testing.T, same func(a, b *T) bool) {
	for field := range reflect.TypeFor[T]().Fields() {
		var zero, changed T
		switch v := reflect.ValueOf(&changed).Elem().FieldByIndex(field.Index); v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		case reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
		case reflect.Struct:
			v.Set(reflect.ValueOf(netip.IPv6Loopback()))
		default:
			v.Set(reflect.ValueOf('x').Convert(v.Type()))
		}
		require.False(t, same(&zero, &changed), field.Name)
	}
}
