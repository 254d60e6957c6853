package conformance

import (
	"net/netip"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func checkDevices(s *session) {
	if s.h.Volume != nil {
		s.deviceComesAndGoes("AttachVolume", func(spec *driver.InstanceSpec) (string, attachFunc, detachFunc) {
			v := s.volume()
			if spec != nil {
				spec.Volumes = []driver.Volume{v}
			}
			return v.ID, func(ref driver.InstanceRef) (*driver.AttachedDevice, error) {
					return s.d.AttachVolume(s.call(), &driver.VolumeRequest{InstanceRef: ref, Volume: v})
				}, func(ref driver.InstanceRef) error {
					return s.d.DetachVolume(s.call(), &driver.VolumeRequest{InstanceRef: ref, Volume: v})
				}
		})
	}
	if s.h.Interface != nil {
		s.deviceComesAndGoes("AttachInterface", func(spec *driver.InstanceSpec) (string, attachFunc, detachFunc) {
			nic := s.h.Interface(s.tb)
			if spec != nil {
				spec.Interfaces = []driver.Interface{nic}
			}
			return nic.ID, func(ref driver.InstanceRef) (*driver.AttachedDevice, error) {
					return s.d.AttachInterface(s.call(), &driver.InterfaceRequest{InstanceRef: ref, Interface: nic})
				}, func(ref driver.InstanceRef) error {
					return s.d.DetachInterface(s.call(), &driver.InterfaceRequest{InstanceRef: ref, Interface: nic})
				}
		})
		if s.has(driver.MethodUpdateInterface) {
			s.updateInterface()
		}
		if s.has(driver.MethodResetLinks) {
			s.resetLinks()
		}
	}
}

// resetLinks resets the links of a guest that runs, and of one that is off. The suite cannot see the links.
func (s *session) resetLinks() {
	nic, spec := s.h.Interface(s.tb), s.spec(true)
	spec.Interfaces = []driver.Interface{nic}
	at := s.deviceOf(s.createAs(spec), nic.ID)
	for _, power := range []driver.PowerState{driver.PowerRunning, driver.PowerShutdown} {
		require.NoError(s, s.d.ResetLinks(s.call(), spec.InstanceID), "ResetLinks in power state %d", power)
		require.Equal(s, at, s.deviceOf(s.wantPower(spec.InstanceID, power), nic.ID), "the interface stays")
		require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	}
	require.ErrorIs(s, s.d.ResetLinks(s.call(), id()), driver.ErrNotFound, "the links of a missing guest")
}

// updateInterface changes the filter of a switch port. The suite cannot see what the port passes.
func (s *session) updateInterface() {
	nic := s.h.Interface(s.tb)
	if nic.SwitchPort == nil {
		return
	}
	spec := s.spec(true)
	spec.Interfaces = []driver.Interface{nic}
	at := s.deviceOf(s.createAs(spec), nic.ID)
	request := func(down bool, filter *driver.PortFilter) *driver.InterfaceRequest {
		req := &driver.InterfaceRequest{Interface: nic,
			InstanceRef: driver.InstanceRef{InstanceID: spec.InstanceID, Generation: spec.Generation}}
		req.Interface.SwitchPort = &driver.SwitchPortInterface{Switch: nic.SwitchPort.Switch,
			VLAN: nic.SwitchPort.VLAN, Down: down, Filter: filter}
		return req
	}
	filter := &driver.PortFilter{
		Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.7/32"), netip.MustParsePrefix("2001:db8::7/128")},
		Rules: []driver.FilterRule{
			{Remote: netip.MustParsePrefix("::/0")},
			{Ingress: true, Remote: netip.MustParsePrefix("192.0.2.0/24"), Protocol: 6, PortMin: 22, PortMax: 23},
			{Ingress: true, Remote: netip.MustParsePrefix("0.0.0.0/0"), Protocol: 1, ICMPType: new(8)},
		},
	}
	for _, power := range []driver.PowerState{driver.PowerRunning, driver.PowerShutdown} {
		for _, req := range []*driver.InterfaceRequest{
			request(false, filter), request(false, filter), request(true, filter),
			request(false, &driver.PortFilter{}), request(false, nil),
		} {
			require.NoError(s, s.d.UpdateInterface(s.call(), req), "UpdateInterface in power state %d", power)
		}
		require.Equal(s, at, s.deviceOf(s.wantPower(spec.InstanceID, power), nic.ID), "an updated port stays")
		require.NoError(s, s.d.Stop(s.call(), stopReq(again(spec), 0)))
	}
	other, missing := request(false, filter), request(false, filter)
	other.Interface.ID, other.Interface.MAC, missing.InstanceID = id(), "fa:16:3e:ff:ff:fe", id()
	require.ErrorIs(s, s.d.UpdateInterface(s.call(), other), driver.ErrNotFound, "a port that is not attached")
	require.ErrorIs(s, s.d.UpdateInterface(s.call(), missing), driver.ErrNotFound, "a port of a missing guest")
}

type (
	attachFunc = func(driver.InstanceRef) (*driver.AttachedDevice, error)
	detachFunc = func(driver.InstanceRef) error
)

// deviceComesAndGoes checks one device that Create gets, and one that is attached later when the
// driver has the method. device makes one, and puts it into the spec unless that is nil.
func (s *session) deviceComesAndGoes(method string,
	device func(*driver.InstanceSpec) (string, attachFunc, detachFunc)) {
	s.Helper()
	spec := s.spec(true)
	first, _, _ := device(spec)
	at := s.deviceOf(s.createAs(spec), first)
	require.NotNil(s, at, "Create returns the device %s", first)
	require.NotEmpty(s, at.Name+at.Address, "Create says where the guest sees %s", first)
	s.restart()
	require.Equal(s, at, s.deviceOf(s.inspect(spec.InstanceID), first),
		"Inspect returns the device that Create returned")
	if !s.has(method) {
		return
	}
	second, attach, detach := device(nil)
	ref := *again(spec)
	added, err := attach(ref)
	require.NoError(s, err, method)
	require.Equal(s, second, added.ID)
	require.NotEqual(s, at.Name+" "+at.Address, added.Name+" "+added.Address, "two devices at one place")
	for _, ref := range []driver.InstanceRef{ref, *again(spec)} {
		repeated, err := attach(ref)
		require.NoError(s, err, "%s again", method)
		require.Equal(s, added, repeated, "%s again", method)
	}
	require.Equal(s, added, s.deviceOf(s.inspect(spec.InstanceID), second))
	for range 2 {
		require.NoError(s, detach(*again(spec)))
		require.Nil(s, s.deviceOf(s.inspect(spec.InstanceID), second), "a detached device is gone")
	}
	require.Equal(s, at, s.deviceOf(s.inspect(spec.InstanceID), first), "the other device stays where it was")
}

func (s *session) deviceOf(st *driver.InstanceStatus, id string) *driver.AttachedDevice {
	s.Helper()
	var found *driver.AttachedDevice
	for i := range st.Devices {
		if st.Devices[i].ID == id {
			require.Nil(s, found, "the status names device %s twice", id)
			found = &st.Devices[i]
		}
	}
	return found
}
