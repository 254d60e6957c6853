package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Balancer describes a port at which a group is served. Those of a group with the same FloatingFrom are listeners of
// one networks.Balancer on its first network, and so share an address.
type Balancer struct {
	Name         string            `codec:"n"`
	Port         int               `codec:"p"`
	To           int               `codec:"to"`
	Protocol     string            `codec:"proto"`
	FloatingFrom structs.NetworkID `codec:"fip,omitempty"`
	// Drain is the time between a slot's last new connection and its disruption.
	Drain time.Duration `codec:"d"`
}

// Drain returns the longest Drain of the group's balancers, or 0.
func (g *Group) Drain() (longest time.Duration) {
	for _, b := range g.Balancers {
		longest = max(longest, b.Drain)
	}
	return longest
}

// CheckMembers returns KindInvalid if the balancers of a group cannot have that many slots.
func (g *Group) CheckMembers(count int) error {
	if n := len(g.Balancers); count*n > networks.MaxMembers {
		return structs.Errorf(structs.KindInvalid, "invalid count %d (want at most %d: the balancers of a group have "+
			"at most %d members)", count, networks.MaxMembers/n, networks.MaxMembers)
	}
	return nil
}

func (k Key) balancerID(g *Group, b *Balancer) structs.BalancerID {
	name := fmt.Sprintf("%s/%s/%s/%s", k.Job, g.Name, g.Networks[0].ID, b.FloatingFrom)
	return structs.BalancerID(networks.PartID(string(k.ProjectID), name))
}

// balancersOf returns the balancers of versions of a job, without their members.
func (j *Job) balancersOf(versions ...*Version) (all []*networks.BalancerSpec) {
	for _, v := range versions {
		for i := range v.Groups {
			g := &v.Groups[i]
			for n := 0; n < len(g.Balancers) && len(g.Networks) > 0; n++ {
				all = j.addListener(all, g, &g.Balancers[n])
			}
		}
	}
	return all
}

// Keeps reports whether the job's version has one of the job's balancers.
func (j *Job) Keeps(r state.Reader, b *networks.Balancer) bool {
	return slices.ContainsFunc(j.balancersOf(CurrentVersion(r, j)), func(s *networks.BalancerSpec) bool {
		return s.Balancer.ID == b.ID
	})
}

// addListener adds a listener and its pool, unless the balancer has one at that port.
func (j *Job) addListener(all []*networks.BalancerSpec, g *Group, wish *Balancer) []*networks.BalancerSpec {
	id := j.balancerID(g, wish)
	i := slices.IndexFunc(all, func(s *networks.BalancerSpec) bool { return s.Balancer.ID == id })
	if i < 0 {
		i = len(all)
		all = append(all, &networks.BalancerSpec{
			Port: networks.PortSpec{Port: networks.Port{NetworkID: g.Networks[0].ID}, AutoAddresses: true,
				Entitled: true},
			Balancer: networks.Balancer{ID: id, Job: j.Job, Group: g.Name, FloatingFrom: wish.FloatingFrom,
				Resource: networks.Resource{ProjectID: j.ProjectID, Name: j.Job + "-" + g.Name + "-" + wish.Name}}})
	}
	b := &all[i].Balancer
	if slices.ContainsFunc(b.Listeners, func(l networks.Listener) bool { return l.Port == wish.Port }) {
		return all
	}
	part := func(role string) networks.Part {
		return networks.Part{ID: networks.PartID(string(id), fmt.Sprint(role, wish.Port)), Name: wish.Name,
			CreatedAt: j.CreatedAt, UpdatedAt: j.CreatedAt}
	}
	pool := networks.Pool{Part: part("pool"), Protocol: wish.Protocol, Algorithm: networks.RoundRobin,
		Monitor: &networks.Monitor{Part: part("monitor"), Type: networks.ProtocolTCP,
			Delay: 2, Timeout: 2, Rise: 1, Fall: 2}}
	l := networks.NewListener()
	l.Part, l.PoolID = part("listener"), pool.ID
	l.Protocol, l.Port = wish.Protocol, wish.Port
	l.ForwardedFor = wish.Protocol == networks.ProtocolHTTP
	b.Listeners, b.Pools = append(b.Listeners, l), append(b.Pools, pool)
	return all
}

// createBalancers creates the balancers and floating IPs that the job's version lacks. After an error the command
// must fail.
func createBalancers(tx *state.Txn, j *Job) error {
	for _, spec := range j.balancersOf(CurrentVersion(tx, j)) {
		if err := createBalancer(tx, j, spec); err != nil {
			return fmt.Errorf("balancer %s of group %s: %w", spec.Balancer.Listeners[0].Name, spec.Balancer.Group, err)
		}
	}
	return nil
}

func createBalancer(tx *state.Txn, j *Job, spec *networks.BalancerSpec) (err error) {
	b := networks.GetBalancer(tx, spec.Balancer.ID)
	if b == nil {
		b, err = networks.CreateBalancer(tx, spec, j.UpdatedAt)
		if err == nil {
			err = instances.PlaceBalancer(tx, b, j.UpdatedAt)
		}
		if err != nil {
			return err
		}
		refreshMembers(tx, j.Key, b.Group)
	}
	if own := ownFloatingIPs(tx, b); len(own) > 0 && FloatingIPOf(tx, b) == nil { // another API has disassociated it
		networks.MoveFloatingIP(tx, own[0], b.PortID, j.UpdatedAt)
	}
	if b.FloatingFrom == "" || FloatingIPOf(tx, b) != nil {
		return nil
	}
	f := networks.FloatingIP{ID: structs.FloatingIPID(networks.PartID(string(b.ID), fmt.Sprint(tx.Index()))),
		Resource: networks.Resource{ProjectID: j.ProjectID, Description: balancerMark(b)}, NetworkID: b.FloatingFrom,
		PortID: b.PortID}
	_, err = networks.CreateFloatingIP(tx, &networks.FloatingIPSpec{FloatingIP: f, Entitled: true}, j.UpdatedAt)
	return err
}

// balancerMark returns the description of the floating IP that a job's balancer owns.
func balancerMark(b *networks.Balancer) string {
	return "balancer of group " + b.Group + " of job " + b.Job
}

// ownFloatingIPs returns the floating IPs that were made for a job's balancer, unless they have another use.
func ownFloatingIPs(r state.Reader, b *networks.Balancer) []*networks.FloatingIP {
	return slices.Collect(state.Where(networks.ProjectFloatingIPs(r, b.ProjectID), func(f *networks.FloatingIP) bool {
		marked := f.NetworkID == b.FloatingFrom && f.Description == balancerMark(b)
		return marked && (f.PortID == b.PortID || f.PortID == "")
	}))
}

// FloatingIPOf returns the floating IP that a job's balancer has on its external network, or nil.
func FloatingIPOf(r state.Reader, b *networks.Balancer) *networks.FloatingIP {
	for f := range networks.PortFloatingIPs(r, b.PortID) {
		if f.NetworkID == b.FloatingFrom {
			return f
		}
	}
	return nil
}

// alignBalancers gives the balancers of a job the listeners that it wants, and deletes the other balancers.
func alignBalancers(tx *state.Txn, j *Job) {
	existing := slices.Collect(networks.JobBalancers(tx, j.ProjectID, j.Job))
	if len(existing) == 0 {
		return
	}
	// Those of the stable version stay until another one is stable, so that a revert finds their addresses.
	wanted := j.balancersOf(CurrentVersion(tx, j), cmp.Or(StableVersion(tx, j.Key), &Version{}))
	for _, old := range existing {
		i := slices.IndexFunc(wanted, func(s *networks.BalancerSpec) bool { return s.Balancer.ID == old.ID })
		if i < 0 {
			deleteBalancer(tx, old, j.UpdatedAt)
			refreshMembers(tx, j.Key, old.Group)
			continue
		}
		want := &wanted[i].Balancer
		if slices.EqualFunc(old.Listeners, want.Listeners, sameListener) {
			continue
		}
		b := *old
		b.Name = want.Name
		b.Listeners, b.Pools = want.Listeners, want.Pools
		networks.PutBalancer(tx, &b, j.UpdatedAt)
		refreshMembers(tx, j.Key, b.Group)
	}
}

func sameListener(a, b networks.Listener) bool {
	return a.Port == b.Port && a.Protocol == b.Protocol && a.Name == b.Name
}

func deleteBalancer(tx *state.Txn, b *networks.Balancer, now structs.Time) {
	for _, f := range ownFloatingIPs(tx, b) {
		networks.DeleteFloatingIP(tx, f)
	}
	networks.DeleteBalancer(tx, b, now)
}

func refreshMembers(tx *state.Txn, k Key, group string) {
	for _, s := range slices.Collect(GroupSlots(tx, k, 0, group)) {
		setMembers(tx, s, s.Spec(tx))
	}
}

func init() {
	networks.OnAddressChange(func(tx *state.Txn, id structs.PortID) {
		p := networks.GetPort(tx, id)
		if p == nil || p.Member == nil || len(p.Member.Admits) == 0 {
			return
		}
		if s := SlotOf(tx, structs.InstanceID(p.DeviceID)); s != nil {
			setMembers(tx, s, s.Spec(tx))
		}
	})
}

// balance makes a slot a member of the pools that its version g has, and of no others. g may be nil. It returns what
// the slot's first port must admit.
func balance(tx *state.Txn, s *Slot, g *Group) (admits []networks.Admission) {
	for _, old := range slices.Collect(networks.JobBalancers(tx, s.ProjectID, s.Job)) {
		if old.Group != s.Group {
			continue
		}
		b := old
		for _, l := range old.Listeners {
			pool := old.Pool(l.PoolID)
			if pool == nil {
				continue
			}
			id, want := networks.PartID(pool.ID, s.Name()), s.member(tx, g, old, l.Port)
			if want != nil {
				want.ID = id
				admits = append(admits, networks.Admission{From: old.VIP.Address, Port: want.Port})
			}
			b = withMember(b, pool.ID, id, want)
		}
		if b != old {
			networks.PutBalancer(tx, b, old.UpdatedAt)
		}
	}
	return admits
}

// member returns the pool member by which a port of a balancer reaches the slot, or nil if that port does not serve
// the slot. The member has no id yet.
func (s *Slot) member(r state.Reader, g *Group, b *networks.Balancer, port int) *networks.PoolMember {
	if g == nil || len(g.Networks) == 0 || len(s.Ports) == 0 || s.InstanceID == "" {
		return nil
	}
	i := slices.IndexFunc(g.Balancers, func(o Balancer) bool { return o.Port == port && s.balancerID(g, &o) == b.ID })
	p := networks.GetPort(r, s.Ports[0])
	if i < 0 || p == nil || p.DeviceID != string(s.InstanceID) {
		return nil
	}
	for _, ip := range p.FixedIPs {
		if ip.Address.Is4() == b.VIP.Address.Is4() {
			part := networks.Part{Name: s.Name(), CreatedAt: p.CreatedAt, UpdatedAt: p.CreatedAt}
			return &networks.PoolMember{Part: part, Address: ip.Address, SubnetID: ip.SubnetID,
				Port: g.Balancers[i].To, Weight: 1, Rank: s.rank()}
		}
	}
	return nil
}

// withMember returns a copy of b in which a pool has want as its member with an id, or for nil has no such member. It
// returns b if that is so already.
func withMember(b *networks.Balancer, poolID, id string, want *networks.PoolMember) *networks.Balancer {
	members := b.Pool(poolID).Members
	i := slices.IndexFunc(members, func(m networks.PoolMember) bool { return m.ID == id })
	switch {
	case i < 0 && want == nil:
		return b
	case i < 0:
		members = append(slices.Clip(members), *want)
	case want == nil:
		members = slices.Concat(members[:i], members[i+1:])
	case members[i].Address == want.Address && members[i].SubnetID == want.SubnetID && members[i].Port == want.Port &&
		members[i].Rank == want.Rank:
		return b
	default:
		members = slices.Clone(members)
		members[i] = *want
	}
	c := *b
	c.Pools = slices.Clone(b.Pools)
	c.Pool(poolID).Members = members
	return &c
}
