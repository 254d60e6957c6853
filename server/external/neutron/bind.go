package neutron

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Values of binding:vif_type for ports that no host can use.
const (
	vifUnbound = "unbound"
	vifFailed  = "binding_failed"
)

// deviceOwner begins the owner of an instance's ports; its zone follows.
const deviceOwner = "compute:"

// Bind connects the ports of an instance to a host, and returns its interfaces. It can be called
// again at any time. A port that Neutron cannot connect there is KindNoCapacity, so that a build
// goes to another host. A port that was deleted is left out: Refresh removes it from the instance.
func (c *Client) Bind(ctx context.Context, core nomadlike.Core, ins *instances.Instance, host *instances.Host,
	req *instances.BindPortsRequest) ([]instances.Interface, error) {
	known := networks.GetExternalDevice(core.Stale(), string(ins.ID))
	if known == nil || known.State != networks.ExternalConnected || len(known.Ports) == 0 {
		return nil, nil
	}
	a, err := c.Own(ctx)
	if err != nil {
		return nil, err
	}
	ports, err := c.portsOf(ctx, a, known)
	if err != nil {
		return nil, err
	}
	b := binder{c: c, a: a, ins: ins, host: host.Name, zone: host.Zone}
	for i := range ports {
		err := b.bind(ctx, &ports[i], made(known, ports[i].ID), req.Prepare)
		if err == nil && !req.Prepare {
			err = ports[i].endMigration(ctx, a)
		}
		if err != nil {
			return nil, err
		}
	}
	if req.Await {
		if ports, err = c.await(ctx, a, known); err != nil {
			return nil, err
		}
	}
	described, err := c.Describe(ctx, ports)
	if err != nil {
		return nil, err
	}
	described = keep(known, described)
	if !req.Prepare { // until the instance has moved, the state describes the ports on its present host
		if err := update(ctx, core, known, described); err != nil {
			return nil, err
		}
	}
	return instances.ExternalInterfaces(described), nil
}

// portsOf reads the ports of a device that exist, in their order.
func (c *Client) portsOf(ctx context.Context, a *API, d *networks.ExternalDevice) ([]Port, error) {
	ids := make([]structs.PortID, len(d.Ports))
	for i := range d.Ports {
		ids[i] = d.Ports[i].ID
	}
	found, err := ListBy[Port](ctx, a, "id", ids)
	slices.SortFunc(found, func(x, y Port) int {
		return slices.Index(ids, structs.PortID(x.ID)) - slices.Index(ids, structs.PortID(y.ID))
	})
	return found, err
}

// made reports whether the port was created for the device.
func made(d *networks.ExternalDevice, id string) bool {
	return slices.ContainsFunc(d.Ports, func(p networks.ExternalPort) bool {
		return string(p.ID) == id && p.OfInstance
	})
}

// keep copies to new descriptions of ports what only the state knows.
func keep(d *networks.ExternalDevice, ports []networks.ExternalPort) []networks.ExternalPort {
	for i := range ports {
		for _, old := range d.Ports {
			if old.ID == ports[i].ID {
				ports[i].Tag, ports[i].OfInstance = old.Tag, old.OfInstance
			}
		}
	}
	return ports
}

// binder binds the ports of one instance.
type binder struct {
	c          *Client
	a          *API
	ins        *instances.Instance
	host, zone string
}

func (b *binder) bind(ctx context.Context, p *Port, made, prepare bool) error {
	if !made && p.DeviceID != "" && p.DeviceID != string(b.ins.ID) {
		return structs.Errorf(structs.KindInvalid, "Port %s is still in use.", p.ID)
	}
	if p.Host == b.host && p.DeviceID == string(b.ins.ID) && p.bound() {
		return nil
	}
	if p.DeviceID == "" && p.DNSName != "" && p.DNSName != b.ins.Hostname {
		return structs.Errorf(structs.KindInvalid, "Port %s not usable for instance %s. Value %s assigned to "+
			"dns_name attribute does not match instance's hostname %s", p.ID, b.ins.ID, p.DNSName, b.ins.Hostname)
	}
	var err error
	switch moves := p.Host != "" && p.Host != b.host; {
	case prepare && moves:
		err = b.prepare(ctx, p)
	case moves:
		var activated bool
		if activated, err = b.activate(ctx, p); !activated && err == nil {
			err = b.update(ctx, p)
		}
	default:
		err = b.update(ctx, p)
	}
	if err == nil && !p.bound() {
		return structs.Errorf(structs.KindNoCapacity,
			"Binding failed for port %s on host %s, please check neutron logs for more information.", p.ID, b.host)
	}
	return err
}

func (p *Port) bound() bool {
	return p.VIFType != "" && p.VIFType != vifUnbound && p.VIFType != vifFailed
}

// update makes the host the only one of the port.
func (b *binder) update(ctx context.Context, p *Port) error {
	body := map[string]any{"device_id": b.ins.ID, "device_owner": deviceOwner + b.zone, "binding:host_id": b.host}
	if named, err := b.c.extension(ctx, b.a, "dns-integration"); err != nil {
		return err
	} else if named {
		body["dns_name"] = b.ins.Hostname
	}
	bound, err := Update[Port](ctx, b.a, p.ID, body)
	if err == nil {
		*p = *bound
	}
	return err
}

const bindings = "/bindings"

func bindingsOf(p *Port) string { return "ports/" + url.PathEscape(p.ID) + bindings }

// migratingTo is the key of binding:profile that names the destination of a live migration. With it,
// OVN connects the port there in advance, and switches over when the guest announces itself.
const migratingTo = "migrating_to"

// profileFor returns the port's profile with the destination of a migration, or with none for "".
func (p *Port) profileFor(destination string) Profile {
	profile := Profile{}
	maps.Copy(profile, p.Profile)
	delete(profile, migratingTo)
	if destination != "" {
		profile[migratingTo], _ = json.Marshal(destination) // a string is always valid
	}
	return profile
}

// destination returns the host that the port is marked as migrating to, or "".
func (p *Port) destination() (host string) {
	_ = json.Unmarshal(p.Profile[migratingTo], &host) // the key may be missing
	return host
}

// endMigration removes the mark of a live migration, and the binding to a destination that the
// guest has not reached.
func (p *Port) endMigration(ctx context.Context, a *API) error {
	host := p.destination()
	if host == "" {
		return nil
	}
	if host != p.Host {
		if err := p.unbind(ctx, a, host); err != nil {
			return err
		}
	}
	_, err := Update[Port](ctx, a, p.ID, map[string]any{"binding:profile": p.profileFor("")})
	return err
}

// unbind deletes the port's binding to a host, if it has one.
func (p *Port) unbind(ctx context.Context, a *API, host string) error {
	err := a.call(ctx, http.MethodDelete, bindingsOf(p)+"/"+url.PathEscape(host), nil, nil)
	if structs.IsKind(err, structs.KindNotFound) {
		return nil
	}
	return err
}

// prepare adds an inactive binding to the host, marks the port as migrating there, and describes the
// port as that host will see it.
func (b *binder) prepare(ctx context.Context, p *Port) error {
	if p.destination() != b.host { // of an earlier migration that has failed
		if err := p.endMigration(ctx, b.a); err != nil {
			return err
		}
	}
	var answer struct{ Binding binding }
	// The binding's profile becomes that of the port when it is activated.
	err := b.a.call(ctx, http.MethodPost, bindingsOf(p),
		map[string]any{"binding": map[string]any{"host": b.host, "profile": p.profileFor("")}}, &answer)
	if structs.IsKind(err, structs.KindConflict) { // an earlier attempt may have made it
		found, findErr := b.find(ctx, p)
		if found == nil {
			return cmp.Or(findErr, err)
		}
		answer.Binding, err = *found, nil
	}
	p.VIFType, p.VIFDetails = answer.Binding.VIFType, answer.Binding.VIFDetails
	if err == nil && p.bound() {
		_, err = Update[Port](ctx, b.a, p.ID, map[string]any{"binding:profile": p.profileFor(b.host)})
	}
	return err
}

// find returns the binding of the port to the host, or nil.
func (b *binder) find(ctx context.Context, p *Port) (*binding, error) {
	var answer struct{ Bindings []binding }
	if err := b.a.call(ctx, http.MethodGet, bindingsOf(p), nil, &answer); err != nil {
		return nil, err
	}
	for i := range answer.Bindings {
		if answer.Bindings[i].Host == b.host {
			return &answer.Bindings[i], nil
		}
	}
	return nil, nil
}

// activate makes a prepared binding to the host the active one, and deletes that of the host which
// the instance has left. It returns false if no binding was prepared.
func (b *binder) activate(ctx context.Context, p *Port) (bool, error) {
	if extended, err := b.c.extension(ctx, b.a, "binding-extended"); err != nil || !extended {
		return false, err
	}
	prepared, err := b.find(ctx, p)
	if err != nil || prepared == nil {
		return false, err
	}
	err = b.a.call(ctx, http.MethodPut, bindingsOf(p)+"/"+url.PathEscape(b.host)+"/activate", nil, nil)
	if err != nil {
		return false, err
	}
	if err := p.unbind(ctx, b.a, p.Host); err != nil {
		return false, err
	}
	now, err := Show[Port](ctx, b.a, p.ID)
	if err == nil {
		*p = *now
	}
	return true, err
}

// awaitPause is the time between two looks at ports that are not connected yet.
const awaitPause = time.Second

// await returns the ports when Neutron's agents have connected all that are enabled. The request's
// deadline ends it.
func (c *Client) await(ctx context.Context, a *API, d *networks.ExternalDevice) ([]Port, error) {
	t := time.NewTicker(awaitPause)
	defer t.Stop()
	for {
		ports, err := c.portsOf(ctx, a, d)
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(ports, func(p Port) bool { return p.AdminUp && p.Status != string(networks.PortActive) })
		if i < 0 {
			return ports, nil
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return nil, structs.Errorf(structs.KindTimeout,
				"port %s is %s: the agent of the Network service on host %s has not connected it", ports[i].ID,
				ports[i].Status, ports[i].Host)
		}
	}
}

// profileOfInstance has the keys of binding:profile that belong to the host or the instance. Nova
// removes them from a port that it gives back.
var profileOfInstance = []string{"pci_slot", "pci_vendor_info", "physical_network", "card_serial_number",
	"pf_mac_address", "vf_num", "device_mac_address", "capabilities", "arq_uuid", "allocation", migratingTo}

// disconnect gives a port back that a user had made.
func (c *Client) disconnect(ctx context.Context, a *API, p *Port) error {
	profile := maps.Clone(p.Profile)
	for _, key := range profileOfInstance {
		delete(profile, key)
	}
	if profile == nil {
		profile = Profile{}
	}
	body := map[string]any{"device_id": "", "device_owner": "", "binding:host_id": nil}
	if len(profile) != len(p.Profile) { // only the role service may write it
		body["binding:profile"] = profile
	}
	if named, err := c.extension(ctx, a, "dns-integration"); err != nil {
		return err
	} else if named {
		body["dns_name"] = ""
	}
	_, err := Update[Port](ctx, a, p.ID, body)
	return err
}
