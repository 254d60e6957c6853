package driver

import (
	"context"
	"net/netip"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// TestValidateNamesTheField: the error says which field is wrong, with its value and what is
// accepted.
func TestValidateNamesTheField(t *testing.T) {
	t.Parallel()
	nic := func(change func(*Interface)) error {
		i := &Interface{ID: "port", MAC: "fa:16:3e:00:00:01"}
		change(i)
		return i.Validate()
	}
	volume := func(change func(*Volume)) error {
		v := &Volume{ID: "v"}
		change(v)
		return v.Validate()
	}
	for want, err := range map[string]error{
		`invalid interface id "a/b"`:      nic(func(i *Interface) { i.ID = "a/b" }),
		`interface port: invalid MAC "x"`: nic(func(i *Interface) { i.MAC = "x" }),
		`invalid MTU "-1"`:                nic(func(i *Interface) { i.MTU = -1 }),
		`Tap needs a Device`:              nic(func(i *Interface) { i.Tap = &TapInterface{} }),
		`invalid VhostUser.Socket "s"`: nic(func(i *Interface) {
			i.VhostUser = &VhostUserInterface{Socket: "s"}
		}),
		`invalid HostDevice.Address "03:10.1"`: nic(func(i *Interface) {
			i.HostDevice = &HostDeviceInterface{Address: "03:10.1"}
		}),
		`invalid Macvtap.Mode "fast"`: nic(func(i *Interface) {
			i.Macvtap = &MacvtapInterface{Device: "e", Mode: "fast"}
		}),
		`invalid SwitchPort.VLAN "4095"`: nic(func(i *Interface) {
			i.SwitchPort = &SwitchPortInterface{Switch: "s", VLAN: 4095}
		}),
		`invalid Cache "often"`:       volume(func(v *Volume) { v.Cache = "often" }),
		`Limits has a negative value`: volume(func(v *Volume) { v.Limits = &VolumeLimits{ReadIOPS: -1} }),
		`invalid Encryption.Format "rot13"`: volume(func(v *Volume) {
			v.Encryption = &VolumeEncryption{Format: "rot13"}
		}),
		`invalid File.Format ""`:            volume(func(v *Volume) { v.File = &FileVolume{Path: "/v"} }),
		`invalid Block.Path "sda"`:          volume(func(v *Volume) { v.Block = &BlockVolume{Path: "sda"} }),
		`either NBD.Socket or NBD.Address`:  volume(func(v *Volume) { v.NBD = &NBDVolume{} }),
		`RBD lacks Monitors, Pool or Image`: volume(func(v *Volume) { v.RBD = &RBDVolume{Pool: "p"} }),
		`invalid ISCSI.Portals "a"`: volume(func(v *Volume) {
			v.ISCSI = &ISCSIVolume{IQN: "i", Portals: []string{"a"}}
		}),
	} {
		require.ErrorIs(t, err, ErrInvalid, want)
		require.ErrorContains(t, err, want)
	}
	require.NoError(t, volume(func(v *Volume) { v.File = &FileVolume{Path: `C:\volumes\v.vhdx`, Format: "vhdx"} }),
		"on Windows")
}

func TestValidateISCSIPaths(t *testing.T) {
	t.Parallel()
	validate := func(portal, iqn, user, password string) error {
		v := Volume{ID: "v", ISCSI: &ISCSIVolume{Portals: []string{"a:1"}, IQN: "i", User: user, Password: password,
			Paths: []ISCSIPath{{Portal: portal, IQN: iqn}}}}
		return v.Validate()
	}
	for _, portal := range []string{"192.0.2.1:3260", "[2001:db8::1]:3260", "san-1.example:3260"} {
		require.NoError(t, validate(portal, "iqn.2026-01.example:Volume_1", "u", "p w!"))
	}
	for _, portal := range []string{"a", "a:iscsi", "a:65536", ":3260", "-a:1", "..:1", "a/b:1", "a\n:1", "a:1,2"} {
		require.ErrorContains(t, validate(portal, "i", "", ""), "invalid ISCSI.Paths.Portal", portal)
	}
	for _, iqn := range []string{"", "..", "-i", "a/b", "a b", "a\n"} {
		require.ErrorContains(t, validate("a:1", iqn, "", ""), "invalid ISCSI.Paths.IQN", iqn)
	}
	require.ErrorContains(t, validate("a:1", "i", "u\n", "p"), "control characters")
	err := validate("a:1", "i", "u", "s3cret\n")
	require.ErrorIs(t, err, ErrInvalid)
	require.NotContains(t, err.Error(), "s3cret")
}

func TestValidateNVMe(t *testing.T) {
	t.Parallel()
	const id = "0a1b2c3d-0000-4000-8000-00000000000f"
	portals := []string{"192.0.2.1:4420"}
	for _, c := range []struct {
		want   string
		volume NVMeVolume
	}{
		{"needs Portals", NVMeVolume{NQN: "n", NSID: 1}},
		{"exactly one of UUID", NVMeVolume{Portals: portals, NQN: "n"}},
		{"exactly one of UUID", NVMeVolume{Portals: portals, NQN: "n", UUID: id, NSID: 1}},
		{"invalid NVMe.NGUID", NVMeVolume{Portals: portals, NQN: "n", NGUID: "0a1b"}},
		{"invalid NVMe.NQN", NVMeVolume{Portals: portals, UUID: id}},
		{"invalid NVMe.NQN", NVMeVolume{Portals: portals, NQN: "n,transport=loop", UUID: id}},
		{"invalid NVMe.HostNQN", NVMeVolume{Portals: portals, NQN: "n", HostNQN: "h\n", UUID: id}},
		{"invalid NVMe.Portals", NVMeVolume{Portals: []string{"san.example:4420"}, NQN: "n", UUID: id}},
		{"invalid NVMe.Portals", NVMeVolume{Portals: []string{"[fe80::1%a,b]:4420"}, NQN: "n", UUID: id}},
	} {
		v := Volume{ID: "v", NVMe: &c.volume}
		require.ErrorContains(t, v.Validate(), c.want)
	}
}

func TestValidateFilter(t *testing.T) {
	t.Parallel()
	all := netip.MustParsePrefix("0.0.0.0/0")
	for field, filter := range map[string]PortFilter{
		"Addresses":         {Addresses: []netip.Prefix{{}}},
		"MACs":              {MACs: []string{"x"}},
		"Rules[0].Remote":   {Rules: []FilterRule{{}}},
		"Rules[0].Protocol": {Rules: []FilterRule{{Remote: all, Protocol: 256}}},
		"Rules[0].PortMin":  {Rules: []FilterRule{{Remote: all, PortMin: 2, PortMax: 1}}},
		"Rules[0].PortMax":  {Rules: []FilterRule{{Remote: all, PortMax: 1 << 16}}},
		"Rules[0].ICMPType": {Rules: []FilterRule{{Remote: all, ICMPType: new(-1)}}},
		"Rules[0].ICMPCode": {Rules: []FilterRule{{Remote: all, ICMPCode: new(256)}}},
	} {
		nic := &Interface{ID: "p", MAC: "fa:16:3e:00:00:01", SwitchPort: &SwitchPortInterface{Switch: "s",
			Filter: &filter}}
		require.ErrorContains(t, ifaceFromProto(ifaceToProto(nic)).Validate(), "invalid Filter."+field)
	}
}

func TestValidateSMB(t *testing.T) {
	t.Parallel()
	volume := func(share, file, format string) *Volume {
		return &Volume{ID: "v", SMB: &SMBVolume{Share: share, File: file, Format: format, Password: "secret"}}
	}
	for _, file := range []string{"", "..", `a\..\..\v`, "../v", `.. \v`, `\v`, "/v", `C:\v`, "C:v", `\\a\b\v`} {
		require.ErrorContains(t, volume(`\\a\b`, file, "vhd").Validate(), "invalid SMB.File", file)
	}
	for _, share := range []string{"", "//a/b", `\\a`, `\\a\`, `\\a\..`, `\\.\pipe`, `\\?\C:`, `C:\b`} {
		require.ErrorContains(t, volume(share, "v", "vhd").Validate(), "invalid SMB.Share", share)
	}
	require.ErrorContains(t, volume(`\\a\b`, "v", "qcow2").Validate(), "invalid SMB.Format")
	good := volume(`\\files.example\volumes$\it's`, "volume-1..vhdx", "vhdx")
	require.NoError(t, good.Validate())
	require.Empty(t, good.WithoutSecrets().SMB.Password)
	require.Equal(t, "secret", good.SMB.Password)
}

// tapOnly is a driver that takes taps and no volumes.
type tapOnly struct{ *echo }

func (tapOnly) Capabilities(context.Context) (*Capabilities, error) {
	return &Capabilities{Name: "taps", InterfaceKinds: []InterfaceKind{InterfaceTap}}, nil
}

// TestUndeclaredKindsAreRefused: a driver sees only devices that are valid and of a kind that it
// declared.
func TestUndeclaredKindsAreRefused(t *testing.T) {
	t.Parallel()
	d := tapOnly{&echo{}}
	client := NewClient(dial(t, func(hclog.Logger) Driver { return d }), "")
	require.NoError(t, client.Configure(t.Context(), nil))
	d.calls = nil
	spec := &InstanceSpec{InstanceRef: *ref, Volumes: []Volume{{ID: "v", Block: &BlockVolume{Path: "/dev/sdx"}}}}
	_, err := client.Create(t.Context(), spec)
	require.ErrorIs(t, err, ErrNotSupported)
	require.ErrorContains(t, err, "volume v of kind block (supported: none)")

	nic := Interface{ID: "port", MAC: "fa:16:3e:00:00:01", Macvtap: &MacvtapInterface{Device: "eth1", Mode: "bridge"}}
	_, err = client.AttachInterface(t.Context(), &InterfaceRequest{InstanceRef: *ref, Interface: nic})
	require.ErrorIs(t, err, ErrNotSupported)
	require.ErrorContains(t, err, "(supported: tap)")
	nic.Macvtap = nil
	_, err = client.AttachInterface(t.Context(), &InterfaceRequest{InstanceRef: *ref, Interface: nic})
	require.ErrorIs(t, err, ErrInvalid)
	require.Empty(t, d.calls)
}

func soundFingerprint() *Fingerprint {
	return &Fingerprint{Healthy: true, Inventory: Inventory{VCPUs: 8, MemoryMiB: 1024, DiskGiB: 10}}
}

// TestNonsenseNamesTheField: what a driver says of itself is checked, and the error names the
// field.
func TestNonsenseNamesTheField(t *testing.T) {
	t.Parallel()
	require.NoError(t, soundFingerprint().Validate())
	for want, change := range map[string]func(*Fingerprint){
		`invalid Inventory.VCPUs "-8" (want 1 to 65536)`:    func(f *Fingerprint) { f.Inventory.VCPUs = -8 },
		`invalid Inventory.VCPUs "0"`:                       func(f *Fingerprint) { f.Inventory = Inventory{} },
		`invalid Inventory.MemoryMiB "1152921504606846976"`: func(f *Fingerprint) { f.Inventory.MemoryMiB = 1 << 60 },
		`invalid Inventory.DiskGiB "-1"`:                    func(f *Fingerprint) { f.Inventory.DiskGiB = -1 },
		`CPU.Model is not valid UTF-8`:                      func(f *Fingerprint) { f.CPU.Model = "\xff" },
		`Architectures[1] is not valid UTF-8`: func(f *Fingerprint) {
			f.Architectures = []string{"a", "\xff"}
		},
		`Attributes["k"] is not valid UTF-8`: func(f *Fingerprint) {
			f.Attributes = map[string]string{"k": "\xff"}
		},
		`invalid Traits[0] "fast"`: func(f *Fingerprint) { f.Traits = []string{"fast"} },
		`invalid Inventory.Cells[1].CPUs "1"`: func(f *Fingerprint) {
			f.Inventory.Cells = []NUMACell{{CPUs: []int{0, 1}}, {ID: 1, CPUs: []int{1}}}
		},
	} {
		f := soundFingerprint()
		change(f)
		require.ErrorContains(t, f.Validate(), want)
	}
	require.NoError(t, (&Fingerprint{}).Validate(), "a host that is not well may have nothing")
	require.Error(t, (*Fingerprint)(nil).Validate())

	for want, c := range map[string]*Capabilities{
		"no capabilities":              nil,
		`invalid Name ""`:              {Version: "1", ImageFormats: []string{"raw"}},
		`invalid Version ""`:           {Name: "x", ImageFormats: []string{"raw"}},
		`ImageFormats is empty`:        {Name: "x", Version: "1"},
		`Traits[0] is not valid UTF-8`: {Name: "x", Version: "1", Traits: []string{"\xff"}},
		`Methods[1] "Teleport" (want a method`: {Name: "x", Version: "1", ImageFormats: []string{"raw"},
			Methods: []string{"Pause", "Teleport"}},
	} {
		d := &saying{echo: &echo{}, caps: c}
		_, err := NewClient(dial(t, func(hclog.Logger) Driver { return d }), "").Capabilities(t.Context())
		require.ErrorContains(t, err, want)
	}
}

// saying is a driver with capabilities and a fingerprint of the test's.
type saying struct {
	*echo
	caps  *Capabilities
	print *Fingerprint
}

func (s *saying) Capabilities(context.Context) (*Capabilities, error) { return s.caps, nil }

func (s *saying) Fingerprint(context.Context) (<-chan *Fingerprint, error) {
	ch := make(chan *Fingerprint, 1)
	ch <- s.print
	close(ch)
	return ch, nil
}

// TestNonsenseArrivesAsUnhealthy: a fingerprint that gRPC would refuse without a reason says what
// is wrong instead.
func TestNonsenseArrivesAsUnhealthy(t *testing.T) {
	t.Parallel()
	print := soundFingerprint()
	print.CPU.Model = "\xff"
	client := connect(t, &saying{echo: &echo{}, print: print})
	var got []*Fingerprint
	require.NoError(t, client.WatchFingerprint(t.Context(), func(f *Fingerprint) { got = append(got, f) }))
	require.Len(t, got, 1)
	require.False(t, got[0].Healthy)
	require.Contains(t, got[0].HealthDescription, "CPU.Model is not valid UTF-8")
}

func TestTraitsFollowFromWhatADriverDeclares(t *testing.T) {
	t.Parallel()
	caps := &Capabilities{ImageFormats: []string{"none", "qcow2", "raw"}, Methods: []string{"ExtendVolume", "Pause"},
		Traits: []string{"CUSTOM_X", "COMPUTE_NODE"}}
	require.Equal(t, []string{
		"COMPUTE_IMAGE_TYPE_QCOW2", "COMPUTE_IMAGE_TYPE_RAW", "COMPUTE_NODE", "COMPUTE_VOLUME_EXTEND", "CUSTOM_X",
	}, caps.AllTraits())
	for method := range methodTraits {
		require.Contains(t, OptionalMethods(), method)
	}
}

func TestVolumeWithoutSecrets(t *testing.T) {
	t.Parallel()
	secret := func(text string) Volume {
		return Volume{ID: "v", RBD: &RBDVolume{User: "u", Key: text}, ISCSI: &ISCSIVolume{User: "u", Password: text},
			Encryption: &VolumeEncryption{Format: "luks", Passphrase: append([]byte(nil), text...)}}
	}
	v := secret("secret")
	require.Equal(t, secret(""), v.WithoutSecrets())
	require.Equal(t, secret("secret"), v, "the original is unchanged")
}
