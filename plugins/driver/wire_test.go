package driver

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// filled makes a T in which every field differs from its zero value and, as far as its type allows,
// from every other.
func filled[T any]() T {
	var v T
	n := 0
	fill(reflect.ValueOf(&v).Elem(), &n)
	return v
}

func fill(v reflect.Value, n *int) {
	*n++
	switch v.Kind() {
	case reflect.String:
		v.SetString(fmt.Sprintf("S%d", *n))
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(*n))
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(*n))
	case reflect.Float64:
		v.SetFloat(float64(*n) + 0.5)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8:
		v.SetUint(uint64(*n%255 + 1))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), n)
		fill(v.Index(1), n)
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key, n)
		fill(value, n)
		v.SetMapIndex(key, value)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(int64(*n), 7).UTC()))
			return
		}
		if v.Type() == reflect.TypeFor[netip.Prefix]() {
			v.Set(reflect.ValueOf(netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(*n)}), 32)))
			return
		}
		for i := range v.NumField() {
			fill(v.Field(i), n)
		}
		makeValid(v, *n)
	default:
		panic("fill: teach me " + v.Type().String())
	}
}

// makeValid makes a filled value one that the SDK accepts. An interface or volume gets one kind, in
// turn.
func makeValid(v reflect.Value, n int) {
	switch device := v.Addr().Interface().(type) {
	case *Interface:
		kinds := interfaceKinds()
		device.MAC = "fa:16:3e:00:00:01"
		device.Tap, device.VhostUser, device.HostDevice, device.Macvtap, device.SwitchPort = nil, nil, nil, nil, nil
		kinds[n%len(kinds)](device)
	case *Volume:
		kinds := volumeKinds()
		device.Cache, device.Encryption.Format = CacheNone, "luks"
		device.File, device.Block, device.NBD, device.RBD, device.ISCSI, device.SMB = nil, nil, nil, nil, nil, nil
		device.NFS, device.NVMe = nil, nil
		kinds[n%len(kinds)](device)
	case *Capabilities:
		device.Methods = []string{"Pause", "Resume", "SetLease", MethodUpdateInterface}
		for _, set := range interfaceKinds() {
			var i Interface
			set(&i)
			device.InterfaceKinds = append(device.InterfaceKinds, i.Kind())
		}
		for _, set := range volumeKinds() {
			var v Volume
			set(&v)
			device.VolumeKinds = append(device.VolumeKinds, v.Kind())
		}
	}
}

func interfaceKinds() []func(*Interface) {
	return []func(*Interface){
		func(i *Interface) { i.Tap = &TapInterface{Device: "tap0", Queues: 2} },
		func(i *Interface) { i.VhostUser = &VhostUserInterface{Socket: "/run/vhost", Server: true, Queues: 2} },
		func(i *Interface) { i.HostDevice = &HostDeviceInterface{Address: "0000:03:10.1", VLAN: 7} },
		func(i *Interface) { i.Macvtap = &MacvtapInterface{Device: "eth1", Mode: "vepa"} },
		func(i *Interface) { i.SwitchPort = &SwitchPortInterface{Switch: "external", VLAN: 7} },
		func(i *Interface) { i.SwitchPort = &SwitchPortInterface{Switch: "external", Filter: &PortFilter{}} },
		func(i *Interface) { i.SwitchPort = filteredPort() },
	}
}

func filteredPort() *SwitchPortInterface {
	filter := filled[*PortFilter]()
	filter.MACs = []string{"fa:16:3e:00:00:02"}
	filter.Rules = append(filter.Rules, FilterRule{Remote: netip.MustParsePrefix("::/0"), ICMPType: new(0)})
	return &SwitchPortInterface{Switch: "external", Down: true, Filter: filter}
}

func TestProbeGuestAgent(t *testing.T) {
	t.Parallel()
	got, err := connect(t, &echo{}).ProbeGuestAgent(t.Context(), "i")
	require.NoError(t, err)
	require.Equal(t, filled[*GuestAgent](), got)
	_, err = connect(t, struct{ Driver }{&echo{}}).ProbeGuestAgent(t.Context(), "i")
	require.ErrorIs(t, err, ErrNotSupported)
}

func TestReadCounters(t *testing.T) {
	t.Parallel()
	got, err := connect(t, &echo{}).ReadCounters(t.Context())
	require.NoError(t, err)
	require.Equal(t, filled[[]GuestCounters](), got)
	_, err = connect(t, struct{ Driver }{&echo{}}).ReadCounters(t.Context())
	require.ErrorIs(t, err, ErrNotSupported)
}

type confirmer struct {
	Driver
	got chan []string
}

func (c confirmer) ConfirmInstances(_ context.Context, ids []string) error {
	c.got <- ids
	return nil
}

func TestConfirmInstances(t *testing.T) {
	t.Parallel()
	d := confirmer{&echo{}, make(chan []string, 1)}
	require.NoError(t, connect(t, d).ConfirmInstances(t.Context(), []string{"a", "b"}))
	require.Equal(t, []string{"a", "b"}, <-d.got)
	require.ErrorIs(t, connect(t, &echo{}).ConfirmInstances(t.Context(), nil), ErrNotSupported)
}

func TestResetLinks(t *testing.T) {
	t.Parallel()
	reset := func(d Driver) error {
		client := NewClient(dial(t, func(hclog.Logger) Driver { return d }), "")
		require.NoError(t, client.Configure(t.Context(), &Configuration{}))
		return client.ResetLinks(t.Context(), "i")
	}
	e := &echo{}
	require.NoError(t, reset(e))
	require.Equal(t, call{MethodResetLinks, []any{"i"}}, e.calls[len(e.calls)-1])
	require.ErrorIs(t, reset(struct{ Driver }{e}), ErrNotSupported)
}

// TestUpdateInterface: the method exists only for a driver that has the optional interface, and no
// other driver gets a filter.
func TestUpdateInterface(t *testing.T) {
	t.Parallel()
	serve := func(d Driver) *Client {
		client := NewClient(dial(t, func(hclog.Logger) Driver { return d }), "")
		require.NoError(t, client.Configure(t.Context(), &Configuration{}))
		return client
	}
	req := &InterfaceRequest{InstanceRef: InstanceRef{InstanceID: "i"},
		Interface: Interface{ID: "port", MAC: "fa:16:3e:00:00:01", SwitchPort: filteredPort()}}
	e := &echo{}
	client := serve(e)
	require.NoError(t, client.UpdateInterface(t.Context(), &InterfaceRequest{InstanceRef: req.InstanceRef,
		Interface: Interface{ID: "port", SwitchPort: &SwitchPortInterface{Down: true}}}), "without MAC and switch")
	require.NoError(t, client.UpdateInterface(t.Context(), req))
	require.Equal(t, call{MethodUpdateInterface, []any{req}}, e.calls[len(e.calls)-1])
	tap := *req
	tap.Interface.SwitchPort, tap.Interface.Tap = nil, &TapInterface{Device: "tap0"}
	require.ErrorIs(t, client.UpdateInterface(t.Context(), &tap), ErrInvalid)

	client = serve(struct{ Driver }{e})
	require.ErrorIs(t, client.UpdateInterface(t.Context(), req), ErrNotSupported)
	_, err := client.Capabilities(t.Context())
	require.ErrorContains(t, err, `invalid Methods[3] "UpdateInterface"`)

	_, err = serve(openPorts{e}).AttachInterface(t.Context(), req)
	require.ErrorIs(t, err, ErrNotSupported)
}

// openPorts is a driver with switch ports that it cannot filter.
type openPorts struct{ Driver }

func (openPorts) Capabilities(context.Context) (*Capabilities, error) {
	return &Capabilities{InterfaceKinds: []InterfaceKind{InterfaceSwitchPort}}, nil
}

func volumeKinds() []func(*Volume) {
	const namespace = "0a1b2c3d-0000-4000-8000-00000000000f"
	portals := []string{"192.0.2.1:4420", "[2001:db8::1]:4420"}
	return []func(*Volume){
		func(v *Volume) { v.File = &FileVolume{Path: "/v/disk", Format: "qcow2"} },
		func(v *Volume) { v.Block = &BlockVolume{Path: "/dev/sdx"} },
		func(v *Volume) { v.NBD = &NBDVolume{Socket: "/run/nbd", Export: "v.g1"} },
		func(v *Volume) { v.NBD = &NBDVolume{Address: "[::1]:10809", Export: "v.g1"} },
		func(v *Volume) {
			v.RBD = &RBDVolume{Monitors: []string{"a:6789", "b:6789"}, Pool: "volumes", Image: "v", User: "kilonova",
				Key: "secret"}
		},
		func(v *Volume) {
			v.ISCSI = &ISCSIVolume{Portals: []string{"a:3260", "b:3260"}, IQN: "iqn.2026-01.example:v", LUN: 1,
				User: "u", Password: "p", Paths: []ISCSIPath{{Portal: "b:3260", IQN: "iqn.2026-01.example:w", LUN: 2}}}
		},
		func(v *Volume) {
			v.NVMe = &NVMeVolume{Portals: portals, NQN: "nqn.v", HostNQN: "nqn.h", UUID: namespace}
		},
		func(v *Volume) { v.NVMe = &NVMeVolume{Portals: portals, NQN: "nqn.v", NGUID: namespace} },
		func(v *Volume) { v.NVMe = &NVMeVolume{Portals: portals, NQN: "nqn.v", NSID: 10} },
		func(v *Volume) { v.NFS = &NFSVolume{Server: "files", Path: "/volumes/v", Format: "raw"} },
		func(v *Volume) {
			v.SMB = &SMBVolume{Share: `\\files\volumes`, File: `a\v.vhdx`, Format: "vhdx", User: "u", Password: "p"}
		},
	}
}

// TestConvertEveryKind sends each kind of interface and volume with every field of it set.
func TestConvertEveryKind(t *testing.T) {
	t.Parallel()
	for _, set := range interfaceKinds() {
		i := Interface{ID: "port", MAC: "fa:16:3e:00:00:01"}
		require.ErrorContains(t, i.Validate(), "exactly one")
		set(&i)
		require.NoError(t, i.Validate())
		require.Equal(t, &i, ifaceFromProto(ifaceToProto(&i)))
		i.Tap, i.Macvtap = &TapInterface{Device: "tap0"}, &MacvtapInterface{}
		require.Empty(t, i.Kind())
		require.ErrorIs(t, i.Validate(), ErrInvalid)
	}
	for _, set := range volumeKinds() {
		v := Volume{ID: "volume"}
		require.ErrorContains(t, v.Validate(), "exactly one")
		set(&v)
		require.NoError(t, v.Validate())
		require.Equal(t, &v, volumeFromProto(volumeToProto(&v)))
		v.File, v.Block = &FileVolume{}, &BlockVolume{}
		require.ErrorIs(t, v.Validate(), ErrInvalid)
	}
}

// dial serves d on a unix socket and connects to it.
func dial(t *testing.T, newDriver func(hclog.Logger) Driver, options ...grpc.ServerOption) *grpc.ClientConn {
	t.Helper()
	dir, err := os.MkdirTemp("", "kn") // t.TempDir can be too long for a socket
	require.NoError(t, err)
	service := NewService("test", newDriver, hclog.NewNullLogger())
	server := grpc.NewServer(options...)
	service.Register(server)
	listener, err := net.Listen("unix", filepath.Join(dir, "s"))
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- server.Serve(listener) }()
	conn, err := grpc.NewClient("unix:"+filepath.Join(dir, "s"),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = conn.Close()
		server.Stop()
		require.NoError(t, <-done)
		require.NoError(t, service.Close())
		_ = os.RemoveAll(dir)
	})
	return conn
}

// TestEveryMethodEveryField calls every method of the Go interface over gRPC with every field of
// its arguments set, and wants the arguments to arrive at the method of the same name and the
// answer to come back, whole. When it fails after a field or method was added: add it to
// proto/driver.proto, to both functions in convert*.go, to client*.go and server*.go.
func TestEveryMethodEveryField(t *testing.T) {
	t.Parallel()
	e := &echo{}
	client := NewClient(dial(t, func(hclog.Logger) Driver { return e }), "")
	require.NoError(t, client.Configure(t.Context(), &Configuration{Settings: []byte("{}")}))

	methods := reflect.TypeFor[Driver]()
	for i := range methods.NumMethod() {
		m := methods.Method(i)
		e.calls = nil
		args := []reflect.Value{reflect.ValueOf(t.Context())}
		var sent []any
		for j := 1; j < m.Type.NumIn(); j++ {
			arg := reflect.New(m.Type.In(j)).Elem()
			n := j
			fill(arg, &n)
			args = append(args, arg)
			sent = append(sent, arg.Interface())
		}
		results := reflect.ValueOf(client).MethodByName(m.Name).Call(args)

		err := results[len(results)-1]
		require.True(t, err.IsNil(), "%s: %v", m.Name, err)
		require.NotEmpty(t, e.calls, m.Name)
		last := e.calls[len(e.calls)-1] // the SDK may have asked for Capabilities before
		require.Equal(t, m.Name, last.method)
		require.Equal(t, sent, last.args, m.Name)
		if len(results) == 2 {
			requireFilled(t, m.Name, results[0])
		}
	}
}

func requireFilled(t *testing.T, method string, got reflect.Value) {
	t.Helper()
	if got.Kind() == reflect.Chan {
		value, ok := got.Recv()
		require.True(t, ok, method)
		_, more := got.Recv()
		require.False(t, more, method)
		got = value
	}
	want := reflect.New(got.Type()).Elem()
	n := 0
	fill(want, &n)
	require.Equal(t, want.Interface(), got.Interface(), method)
}

// TestConvertZero: a message of zero values comes back as zero values, with nil for what is absent.
func TestConvertZero(t *testing.T) {
	t.Parallel()
	require.Equal(t, &InstanceSpec{}, specFromProto(specToProto(&InstanceSpec{})))
	require.Equal(t, &MigrateRequest{}, migrateRequestFromProto(migrateRequestToProto(&MigrateRequest{})))
	require.Equal(t, &InstanceStatus{}, statusFromProto(statusToProto(&InstanceStatus{})))
	require.Equal(t, &Fingerprint{}, fingerprintFromProto(fingerprintToProto(&Fingerprint{})))
	require.Nil(t, specToProto(nil))
	require.Nil(t, specFromProto(nil))
}

func TestOptionalMethods(t *testing.T) {
	t.Parallel()
	all := reflect.TypeFor[Driver]()
	optional := OptionalMethods()
	mandatory := 0
	for i := range all.NumMethod() {
		switch all.Method(i).Name {
		case "Configure", "Capabilities", "Fingerprint", "Events", "Create", "Destroy", "List", "Inspect", "Recover",
			"Start", "Stop", "Reboot", "ConsoleOutput":
			mandatory++
			require.NotContains(t, optional, all.Method(i).Name)
		default:
			require.Contains(t, optional, all.Method(i).Name)
		}
	}
	require.Equal(t, 13, mandatory)
	require.Len(t, optional, all.NumMethod()-mandatory)
}

func ctxWithin(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}
