package network

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// The rules of a switch port pass exactly the packets that a direct reading of the groups passes.
func TestSwitchRulesJudgeLikeTheReference(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		groups, port := []networks.HostGroup{drawGroup(t, "a"), drawGroup(t, "b")}, drawPort(t)
		filter := newSwitchFilters(&networks.HostView{Groups: groups}, nil).of(&port)
		nic := driver.Interface{ID: "p", MAC: port.MAC, SwitchPort: &driver.SwitchPortInterface{Switch: "s",
			Filter: filter}}
		require.NoError(t, nic.Validate())
		if require.Equal(t, port.NoSecurity, filter == nil); filter == nil {
			return
		}
		reference := reference{&port, groups}
		for range 30 {
			p, egress := drawPacket(t), rapid.Bool().Draw(t, "egress")
			if !p.source.IsValid() {
				continue
			}
			want := slices.ContainsFunc(groups, func(g networks.HostGroup) bool {
				return slices.Contains(port.Groups, g.ID) && slices.ContainsFunc(g.Rules,
					func(r networks.SecurityGroupRule) bool { return reference.fits(&r, &p, egress) })
			})
			got := slices.ContainsFunc(filter.Rules, func(r driver.FilterRule) bool {
				return passesRule(r, &p, egress)
			})
			require.Equal(t, want, got, "%+v\nrules %+v", p, filter.Rules)
		}
	})
}

func passesRule(r driver.FilterRule, p *packet, egress bool) bool {
	remote := p.source
	if egress {
		remote = p.destination
	}
	return r.Ingress != egress && r.Remote.Contains(remote) && (r.Protocol == 0 || r.Protocol == int(p.protocol)) &&
		(r.PortMax == 0 || r.PortMin <= int(p.port) && int(p.port) <= r.PortMax) &&
		(r.ICMPType == nil || *r.ICMPType == int(p.icmpType))
}

func TestSwitchFilter(t *testing.T) {
	t.Parallel()
	all := networks.SecurityGroupRule{Egress: true, IPVersion: 4}
	portZero := networks.SecurityGroupRule{IPVersion: 4, Protocol: "tcp", PortMin: new(0), PortMax: new(0)}
	view := &networks.HostView{Groups: []networks.HostGroup{
		{ID: "a", Stateless: true, Rules: []networks.SecurityGroupRule{all, portZero}},
		{ID: "b", Rules: []networks.SecurityGroupRule{all}}}}
	pair := netip.MustParsePrefix("10.1.0.0/24")
	require.Equal(t, &driver.PortFilter{
		Addresses: []netip.Prefix{host(testAddresses[0]), pair, host(testAddresses[8]), host(testAddresses[9])},
		MACs:      testMACs[1:],
		Rules:     []driver.FilterRule{{Remote: netip.MustParsePrefix("0.0.0.0/0"), Stateless: true}},
	}, newSwitchFilters(view, nil).of(&networks.HostPort{MAC: testMACs[0],
		Groups: []structs.SecurityGroupID{"a", "b", "gone"}, FixedIPs: []networks.FixedIP{{Address: testAddresses[0]}},
		AddressPairs: []networks.AddressPair{{MAC: testMACs[1], Prefix: pair}}}))
}

// switchDriver has a guest for every instance, and keeps the last update of each.
type switchDriver struct {
	mu      sync.Mutex
	ports   map[string]driver.SwitchPortInterface
	updates int
	err     error
}

func (d *switchDriver) List(context.Context) ([]*driver.InstanceStatus, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, found := d.ports["c"]; !found || d.err != nil {
		return nil, d.err
	}
	return []*driver.InstanceStatus{{InstanceID: "c", Devices: []driver.AttachedDevice{{ID: "p"}}}}, nil
}

func (*switchDriver) Inspect(context.Context, string) (*driver.InstanceStatus, error) {
	return &driver.InstanceStatus{}, nil
}

func (d *switchDriver) UpdateInterface(ctx context.Context, req *driver.InterfaceRequest) error {
	if req.InstanceID == "busy" {
		<-ctx.Done()
		return ctx.Err()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.updates++; d.err == nil {
		d.ports[req.InstanceID] = *req.Interface.SwitchPort
	}
	return d.err
}

func (d *switchDriver) fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
}

func switchView(ports ...networks.HostPort) *networks.HostView {
	for i := range ports {
		ports[i].MAC = testMACs[i]
	}
	return &networks.HostView{Networks: []networks.HostNetwork{{ID: "n", Type: networks.TypeVLAN,
		PhysicalNetwork: "lab", SegmentationID: 7, Ports: ports}}}
}

func TestSwitchesFollowViews(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &switchDriver{ports: map[string]driver.SwitchPortInterface{}}
		cfg := Config{BridgeMappings: map[string]string{"lab": `Bob's "LAN"`}}
		s := NewSwitches(cfg, d)
		defer func() { s.Close() }()
		apply := func(ports ...networks.HostPort) networks.PortStatus {
			s.Apply(switchView(ports...))
			synctest.Wait()
			status, _ := s.Status("p")
			return status.Report().Status
		}
		require.Empty(t, s.Check([]string{"other", `BOB'S "lan"`}))
		require.Contains(t, s.Check([]string{"other"})[0].Text, `is no virtual switch (want one of ["other"])`)
		port, busy := networks.HostPort{ID: "p", InstanceID: "a", NoSecurity: true}, networks.HostPort{ID: "q",
			InstanceID: "busy"}
		require.Equal(t, networks.PortActive, apply(port, busy), "a busy guest delays no other")
		require.Equal(t, driver.SwitchPortInterface{Switch: `Bob's "LAN"`, VLAN: 7}, d.ports["a"])
		apply(port, busy)
		require.Equal(t, 1, d.updates, "nothing has changed")

		d.fail(driver.Errorf(driver.KindUnavailable, "no hypervisor"))
		port.AdminDown = true
		require.Equal(t, networks.PortError, apply(port))
		_, err := s.Wired(t.Context(), "a", []PortBinding{{PortID: "p"}})
		require.ErrorContains(t, err, "port p cannot be connected: no hypervisor")
		d.fail(nil)
		time.Sleep(retryInterval)
		require.Equal(t, networks.PortDown, apply(port))
		require.True(t, d.ports["a"].Down)

		port.AdminDown, port.InstanceID = false, "b"
		apply(port)
		port.InstanceID = "c"
		require.Equal(t, networks.PortActive, apply(port))
		require.True(t, d.ports["b"].Down, "a guest that has lost its port")
		require.False(t, d.ports["c"].Down)

		d.fail(driver.Errorf(driver.KindUnavailable, "no hypervisor"))
		apply()
		s.Close()
		s = NewSwitches(cfg, d)
		apply()
		d.fail(nil)
		time.Sleep(retryInterval)
		synctest.Wait()
		require.True(t, d.ports["c"].Down, "the last agent could not shut the port")
		require.Empty(t, s.known)

		d.fail(driver.Errorf(driver.KindNotSupported, "no filters"))
		require.Equal(t, networks.PortActive, apply(port), "an open port needs no update")
		port.NoSecurity = false
		require.Equal(t, networks.PortError, apply(port))
	})
}
