package networks

import (
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// OwnerBalancer is the device owner of a balancer's port, as in Octavia.
const OwnerBalancer = "Octavia"

// Reasons of balancers.
const (
	ReasonBalancerNotFound Reason = "LoadBalancerNotFound"
	ReasonBalancerConflict Reason = "LoadBalancerConflict"
	ReasonNoBalancerHost   Reason = "NoLoadBalancerHost"
)

// Balancer is a load balancer with all its parts. One host runs it, behind a port that is bound there.
type Balancer struct {
	structs.Meta
	Resource
	ID        structs.BalancerID `codec:"id"`
	Provider  string             `codec:"prov,omitempty"`
	AdminDown bool               `codec:"down,omitempty"`
	Listeners []Listener         `codec:"l,omitempty"`
	Pools     []Pool             `codec:"pl,omitempty"`

	// The following fields are set by CreateBalancer.
	PortID structs.PortID `codec:"port"`
	VIP    FixedIP        `codec:"vip"`
	// KeepsPort says that the port is older than the balancer, and outlives it.
	KeepsPort bool `codec:"keep,omitempty"`
	// PlacedAt is the log index at which it came to its host.
	PlacedAt uint64 `codec:"at,omitempty"`

	// Job and Group name the group whose slots are the members. Only the job changes such a balancer.
	Job   string `codec:"job,omitempty"`
	Group string `codec:"g,omitempty"`
	// FloatingFrom is the external network of the job's floating IP.
	FloatingFrom structs.NetworkID `codec:"fip,omitempty"`
}

// Copy returns a copy whose listeners, pools, members and monitors can be changed.
func (b *Balancer) Copy() *Balancer {
	c := *b
	c.Tags = slices.Clone(b.Tags)
	c.Listeners, c.Pools = slices.Clone(b.Listeners), slices.Clone(b.Pools)
	for i := range c.Pools {
		p := &c.Pools[i]
		p.Members = slices.Clone(p.Members)
		if p.Monitor != nil {
			p.Monitor = new(*p.Monitor)
		}
	}
	return &c
}

// Parts iterates over the listeners, pools, members and monitors.
func (b *Balancer) Parts() iter.Seq[*Part] {
	var all []*Part
	for i := range b.Listeners {
		all = append(all, &b.Listeners[i].Part)
	}
	for i := range b.Pools {
		p := &b.Pools[i]
		all = append(all, &p.Part)
		for j := range p.Members {
			all = append(all, &p.Members[j].Part)
		}
		if p.Monitor != nil {
			all = append(all, &p.Monitor.Part)
		}
	}
	return slices.Values(all)
}

// Pool returns the pool with an id, or nil.
func (b *Balancer) Pool(id string) *Pool {
	i := slices.IndexFunc(b.Pools, func(p Pool) bool { return p.ID == id })
	if i < 0 {
		return nil
	}
	return &b.Pools[i]
}

// subnets returns the subnets of the VIP and of the members, sorted.
func (b *Balancer) subnets() []structs.SubnetID {
	all := []structs.SubnetID{b.VIP.SubnetID}
	for i := range b.Pools {
		for j := range b.Pools[i].Members {
			all = append(all, b.Pools[i].Members[j].SubnetID)
		}
	}
	return distinct(all)
}

// Networks returns the networks that the balancer's host must carry, because it routes to the members.
func (b *Balancer) Networks(r state.Reader) (all []*Network) {
	for _, id := range b.subnets() {
		if s := GetSubnet(r, id); s != nil {
			all = append(all, GetNetwork(r, s.NetworkID))
		}
	}
	return all
}

// HasMember reports whether an address is that of a member.
func (b *Balancer) HasMember(ip FixedIP) bool {
	return slices.ContainsFunc(b.Pools, func(p Pool) bool {
		return slices.ContainsFunc(p.Members, func(m PoolMember) bool {
			return m.SubnetID == ip.SubnetID && m.Address == ip.Address
		})
	})
}

// HostID returns the host of the balancer, or "".
func (b *Balancer) HostID(r state.Reader) structs.HostID { return GetPort(r, b.PortID).Binding.HostID }

var balancerTable = state.NewTable("balancers", func(v *Balancer) []string { return []string{string(v.ID)} },
	state.NewIndex("project", func(v *Balancer, keys *state.Keys) { keys.Add(string(v.ProjectID), v.Job, v.Group) }),
	state.NewIndex("part", func(v *Balancer, keys *state.Keys) { // members are found through their pool
		for _, l := range v.Listeners {
			keys.Add(l.ID)
		}
		for _, p := range v.Pools {
			keys.Add(p.ID)
			if p.Monitor != nil {
				keys.Add(p.Monitor.ID)
			}
		}
	}),
	state.NewIndex("subnet", func(v *Balancer, keys *state.Keys) {
		for _, id := range v.subnets() {
			keys.Add(string(id))
		}
	}))

// GetBalancer returns a balancer, or nil.
func GetBalancer(r state.Reader, id structs.BalancerID) *Balancer {
	return balancerTable.Get(r, string(id))
}

// BalancerWith returns the balancer that has a listener, pool or monitor, or nil.
func BalancerWith(r state.Reader, part string) *Balancer { return balancerTable.First(r, "part", part) }

// Balancers iterates over all balancers by id.
func Balancers(r state.Reader) iter.Seq[*Balancer] { return balancerTable.All(r) }

// ProjectBalancers iterates over the balancers of a project.
func ProjectBalancers(r state.Reader, p structs.ProjectID) iter.Seq[*Balancer] {
	return balancerTable.Scan(r, "project", string(p))
}

// JobBalancers iterates over the balancers of a job.
func JobBalancers(r state.Reader, p structs.ProjectID, job string) iter.Seq[*Balancer] {
	return balancerTable.Scan(r, "project", string(p), job)
}

// BalancerNotFound returns the error for a balancer that does not exist, or that the caller may not see.
func BalancerNotFound(id structs.BalancerID) error {
	return errorf(ReasonBalancerNotFound, "Load Balancer %s not found.", id)
}

// BalancerSpec is a balancer to be created.
type BalancerSpec struct {
	// Balancer takes over the port PortID, if that is set. VIP then chooses among the port's addresses.
	Balancer Balancer `codec:"b"`
	// Port is created otherwise.
	Port PortSpec `codec:"p"`
}

// CreateBalancer creates a balancer without a host, as a part of a command. After an error the command must fail.
func CreateBalancer(tx *state.Txn, spec *BalancerSpec, now structs.Time) (*Balancer, error) {
	b := &spec.Balancer
	if GetBalancer(tx, b.ID) != nil || b.ID == "" {
		return nil, errorf(ReasonBalancerConflict, "Load Balancer %s exists already.", b.ID)
	}
	if err := takeQuota(tx, b.ProjectID, QuotaBalancer, 1); err != nil {
		return nil, err
	}
	b.KeepsPort = b.PortID != ""
	if !b.KeepsPort {
		wish := &spec.Port
		wish.Port = Port{ID: structs.PortID(derivedID(string(b.ID), "vip")), NetworkID: wish.Port.NetworkID,
			FixedIPs: wish.Port.FixedIPs,
			Resource: Resource{ProjectID: b.ProjectID, Name: "octavia-lb-" + string(b.ID)}}
		wish.DefaultGroup = false
		if _, err := createPort(tx, wish, now); err != nil {
			return nil, err
		}
		b.PortID = wish.Port.ID
	}
	if err := takePort(tx, b, now); err != nil {
		return nil, err
	}
	if err := b.check(tx, &Balancer{}); err != nil {
		return nil, err
	}
	b.created(now)
	balancerTable.Put(tx, b)
	return b, nil
}

// takePort makes a free port that of a balancer, and chooses the VIP.
func takePort(tx *state.Txn, b *Balancer, now structs.Time) error {
	old := GetPort(tx, b.PortID)
	switch {
	case old == nil || old.Deleted || old.ProjectID != b.ProjectID:
		return portNotFound(b.PortID)
	case old.DeviceID != "" || old.Managed() || old.TrunkID != "" || old.Binding.Host != "" || len(old.Others) > 0:
		return errorf(ReasonPortInUse, "Port %s is still in use.", old.ID)
	case old.VNICType != "" || old.hasHeldAddress(tx):
		return errorf(ReasonBadRequest, "Port %s cannot be that of a load balancer (want a normal port).", old.ID)
	}
	p := old.Copy()
	// A host that has lost a balancer on a physical network silences its MAC address, on all networks. So a user
	// must not choose it.
	if t := GetNetwork(tx, p.NetworkID).Type; b.KeepsPort && (t == TypeFlat || t == TypeVLAN) {
		p.MAC = ""
		if err := chooseMAC(tx, p); err != nil {
			return err
		}
		if err := chooseAddresses(tx, p, old.FixedIPs); err != nil { // some follow from the MAC address
			return err
		}
	}
	choices := slices.DeleteFunc(slices.Clone(p.FixedIPs), func(ip FixedIP) bool {
		otherSubnet := b.VIP.SubnetID != "" && ip.SubnetID != b.VIP.SubnetID
		return otherSubnet || (b.VIP.Address.IsValid() && ip.Address != b.VIP.Address)
	})
	if len(choices) == 0 {
		return errorf(ReasonBadRequest, "Port %s has no address for the load balancer.", old.ID)
	}
	b.VIP = choices[max(0, slices.IndexFunc(choices, func(ip FixedIP) bool { return ip.Address.Is4() }))]
	p.BalancerID, p.NoSecurity = b.ID, false
	p.DeviceID, p.DeviceOwner = "lb-"+string(b.ID), OwnerBalancer
	p.changed(now)
	portTable.Put(tx, p)
	return nil
}

// checkBalancerPort refuses the changes of a port that would take it from its balancer.
func checkBalancerPort(old, p *Port) error {
	same := p.NoSecurity == old.NoSecurity && p.VNICType == old.VNICType && p.MAC == old.MAC &&
		p.Binding.Host == old.Binding.Host && p.Binding.HostID == old.Binding.HostID
	if p.BalancerID == old.BalancerID && (same || old.BalancerID == "") {
		return nil
	}
	return old.inBalancer()
}

// checkVIP refuses a port that lacks the address of its balancer.
func checkVIP(r state.Reader, p *Port) error {
	if b := GetBalancer(r, p.BalancerID); b != nil && !slices.Contains(p.FixedIPs, b.VIP) {
		return p.inBalancer()
	}
	return nil
}

func (p *Port) inBalancer() error {
	return errorf(ReasonPortInUse, "Port %s belongs to load balancer %s.", p.ID, p.BalancerID)
}

// BindBalancer moves a balancer to a host.
func BindBalancer(tx *state.Txn, old *Balancer, host structs.HostID, now structs.Time) {
	p := GetPort(tx, old.PortID).Copy()
	bind(tx, p, host)
	p.changed(now)
	portTable.Put(tx, p)
	b := *old
	b.PlacedAt = tx.Index()
	balancerTable.Put(tx, &b)
}

// BalancerUpdateRequest replaces the settings and parts of a balancer. It fails with structs.IsChanged if
// Balancer.ModifyIndex is out of date.
type BalancerUpdateRequest struct {
	Balancer Balancer     `codec:"b"`
	Now      structs.Time `codec:"now"`
}

// BalancerUpdate replaces a balancer, and returns it.
var BalancerUpdate = fsm.RegisterOnce(1001, "balancer-update",
	func(tx *state.Txn, r *BalancerUpdateRequest) (*Balancer, error) {
		asked := &r.Balancer
		old := GetBalancer(tx, asked.ID)
		switch {
		case old == nil:
			return nil, BalancerNotFound(asked.ID)
		case old.ModifyIndex != asked.ModifyIndex:
			return nil, structs.Changedf("load balancer %s was changed meanwhile", old.ID)
		case old.Job != "":
			return nil, old.inJob()
		}
		b := *old
		b.Name, b.Description = asked.Name, asked.Description
		b.Tags, b.AdminDown = asked.Tags, asked.AdminDown
		b.Listeners, b.Pools = asked.Listeners, asked.Pools
		if err := b.check(tx, old); err != nil {
			return nil, err
		}
		PutBalancer(tx, &b, r.Now)
		return &b, nil
	})

func (b *Balancer) inJob() error {
	return errorf(ReasonBalancerConflict, "Load Balancer %s belongs to job %s. Change the job instead.", b.ID, b.Job)
}

// PutBalancer stores a changed copy of a balancer, without any check.
func PutBalancer(tx *state.Txn, b *Balancer, now structs.Time) {
	b.Tags = slices.Clone(b.Tags) // changed sorts them
	b.changed(now)
	balancerTable.Put(tx, b)
}

// BalancerDeleteRequest removes a balancer. Without Cascade, one that has parts is ReasonBadRequest.
type BalancerDeleteRequest struct {
	ID      structs.BalancerID `codec:"id"`
	Cascade bool               `codec:"c,omitempty"`
	Now     structs.Time       `codec:"now"`
}

// BalancerDelete removes a balancer.
var BalancerDelete = fsm.RegisterOnce(1002, "balancer-delete",
	func(tx *state.Txn, r *BalancerDeleteRequest) (fsm.None, error) {
		b := GetBalancer(tx, r.ID)
		switch {
		case b == nil:
			return fsm.None{}, BalancerNotFound(r.ID)
		case b.Job != "":
			return fsm.None{}, b.inJob()
		case !r.Cascade && len(b.Listeners)+len(b.Pools) > 0:
			return fsm.None{}, errorf(ReasonBadRequest, "Validation failure: Cannot delete Load Balancer %s with "+
				"children", b.ID)
		}
		port := GetPort(tx, b.PortID)
		DeleteBalancer(tx, b, r.Now)
		sweepAfter(tx, port)
		return fsm.None{}, nil
	})

// DeleteBalancer removes a balancer as a part of a command. A floating IP of its port stays.
func DeleteBalancer(tx *state.Txn, b *Balancer, now structs.Time) {
	balancerTable.Delete(tx, string(b.ID))
	balancerStateTable.Delete(tx, string(b.ID))
	addUsage(tx, b.ProjectID, QuotaBalancer, -1)
	p := GetPort(tx, b.PortID).Copy()
	if !b.KeepsPort {
		dropFloatingIPs(tx, p, nil, now)
		deletePort(tx, p)
		return
	}
	p.BalancerID = ""
	p.DeviceID, p.DeviceOwner = "", ""
	bind(tx, p, "")
	p.changed(now)
	portTable.Put(tx, p)
}

// dropBalancers removes the balancers of a project.
func dropBalancers(tx *state.Txn, id structs.ProjectID) {
	for _, b := range slices.Collect(ProjectBalancers(tx, id)) {
		DeleteBalancer(tx, b, b.UpdatedAt)
	}
}
