package network

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// tableName is the name of all nftables tables that the agent makes.
const tableName = "kilonova"

// Maps in the bridge table. Each leads from a device to a chain, so the cost of a frame does not
// depend on the number of ports.
const (
	localMap   = "local"
	sourceMap  = "source"
	egressMap  = "egress"
	ingressMap = "ingress"
	gatewaySet = "gateways" // see ruleset.gateways
	routerSet  = "routers"  // see ruleset.routers
	transitSet = "transits" // see ruleset.transits
	tapSet     = "taps"     // in the inet table
	zonesMap   = "zones"    // in the inet table: from a bridge to its conntrack zone
)

// firstZone is the lowest conntrack zone of the agent. Other programs use low numbers.
const firstZone = 20000

// filters are the nftables tables of the host. Every change is one transaction.
type filters struct {
	host   netns.NsHandle
	mac    string             // of the host on physical networks, instead of those of routers
	loaded *networks.HostView // whose rules the tables have; nil if unknown
	zones  map[string]uint16
	// generation is what the kernel's count of nftables transactions is, unless another program has
	// made one since the last comparison.
	generation uint32
	freedZones []uint16 // of removed bridges, until reviewConnections has emptied them
	hasCut     bool     // the last review found connections that the rules forbid
}

// apply loads the rules of a plan, or removes the tables of a host without networks. old is as in
// dataplane.apply.
func (f *filters) apply(old, p *plan) error {
	if len(p.segments) == 0 {
		return f.remove()
	}
	var bridges []string
	for i := range p.segments {
		bridges = append(bridges, p.segments[i].bridge)
	}
	var err error
	switch {
	case old != nil && f.loaded != nil:
		err = f.change(&old.filters, &p.filters, bridges)
	case f.untouched():
		err = f.change(new(newRuleset(f.loaded)), &p.filters, bridges)
	default:
		err = f.sync(&p.filters, bridges)
	}
	if err != nil {
		f.loaded = nil
		return fmt.Errorf("load filters: %w", err)
	}
	f.loaded = p.view
	return nil
}

// sync compares the rules with the kernel. If they differ, it replaces the tables in one transaction,
// so no packet passes without filters.
func (f *filters) sync(r *ruleset, bridges []string) (err error) {
	if f.zones, err = f.readZones(); err != nil {
		return err
	}
	f.setZones(chooseZones(f.zones, bridges))
	f.generation, err = syncTables(f.host, func(c *nftables.Conn) error {
		t := hostTransaction(c)
		t.begin(f.mac)
		return errors.Join(t.addZones(nil, f.zones), t.change(&ruleset{}, r))
	})
	return err
}

// change replaces what differs between two rulesets.
func (f *filters) change(old, r *ruleset, bridges []string) error {
	oldZones := f.zones
	f.setZones(chooseZones(f.zones, bridges))
	if reflect.DeepEqual(old, r) && maps.Equal(oldZones, f.zones) {
		return nil
	}
	return f.commit(func(c *nftables.Conn) error {
		t := hostTransaction(c)
		return errors.Join(t.addZones(oldZones, f.zones), t.change(old, r))
	})
}

func hostTransaction(c *nftables.Conn) *transaction {
	return &transaction{Conn: c, bridge: &nftables.Table{Name: tableName, Family: nftables.TableFamilyBridge},
		inet: &nftables.Table{Name: tableName, Family: nftables.TableFamilyINet}}
}

func (f *filters) setZones(zones map[string]uint16) {
	for bridge, zone := range f.zones { // order-free
		if zones[bridge] == 0 {
			f.freedZones = append(f.freedZones, zone)
		}
	}
	f.zones = zones
}

// commit sends a transaction in the host's namespace, and counts it as the agent's own.
func (f *filters) commit(build func(*nftables.Conn) error) error {
	err := transact(f.host, build)
	if err == nil {
		f.generation++
	}
	return err
}

// untouched reports whether no program has changed nftables since the last load.
func (f *filters) untouched() bool {
	return f.loaded != nil && f.generation != 0 && f.generation == generation(f.host)
}

// remove deletes the tables.
func (f *filters) remove() error {
	f.loaded = nil
	f.setZones(nil)
	return deleteTables(f.host, tableName)
}

// readZones returns the zones that are in use. Connections that exist belong to them.
func (f *filters) readZones() (map[string]uint16, error) {
	c, err := connect(f.host)
	if err != nil {
		return nil, err
	}
	zones := map[string]uint16{}
	tables, err := c.ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(tables, func(t *nftables.Table) bool { return t.Name == tableName })
	if i < 0 {
		return zones, nil
	}
	set, err := c.GetSetByName(tables[i], zonesMap)
	if err != nil {
		return zones, nil //nolint:nilerr // the table is damaged and is replaced
	}
	elements, err := c.GetSetElements(set)
	if err != nil {
		return nil, err
	}
	for _, e := range elements {
		if len(e.Val) >= 2 {
			zones[unix.ByteSliceToString(e.Key)] = binary.NativeEndian.Uint16(e.Val)
		}
	}
	return zones, nil
}

// chooseZones returns a zone for each bridge. Bridges keep theirs.
func chooseZones(old map[string]uint16, bridges []string) map[string]uint16 {
	zones, used := map[string]uint16{}, map[uint16]bool{}
	for _, b := range bridges {
		if z, known := old[b]; known {
			zones[b], used[z] = z, true
		}
	}
	next := uint16(firstZone)
	for _, b := range bridges {
		if _, known := zones[b]; known {
			continue
		}
		for used[next] {
			next++
		}
		zones[b], used[next] = next, true
	}
	return zones
}

// transaction is a batch of changes that the kernel applies at once or not at all.
type transaction struct {
	*nftables.Conn
	bridge, inet *nftables.Table
}

// addSet adds an empty set.
func (t *transaction) addSet(s *nftables.Set) {
	_ = t.AddSet(s, nil) // only anonymous sets can fail
}

// replaceTable adds an empty table in the place of an existing one, if there is one.
func (t *transaction) replaceTable(table *nftables.Table) {
	t.AddTable(table) // deleting a table that does not exist is an error
	t.DelTable(table)
	t.AddTable(table)
}

// begin replaces both tables by new ones with hooks and without ports.
func (t *transaction) begin(mac string) {
	t.replaceTable(t.bridge)
	t.replaceTable(t.inet)
	for _, name := range []string{localMap, sourceMap, egressMap, ingressMap} {
		t.addSet(t.verdicts(name))
	}
	for _, set := range []*nftables.Set{t.addresses(gatewaySet), t.addresses(routerSet), t.addresses(transitSet),
		t.zones(), t.taps()} {
		t.addSet(set)
	}
	t.hook(t.bridge, "prerouting", nftables.ChainHookPrerouting, -200, lookupDevice(expr.MetaKeyIIFNAME, sourceMap))
	t.hook(t.bridge, "answers", nftables.ChainHookPrerouting, -150, answersToAll()...)
	t.hook(t.bridge, "from", nftables.ChainHookForward, 0, guardTransits(),
		lookupDevice(expr.MetaKeyIIFNAME, egressMap))
	t.hook(t.bridge, "to", nftables.ChainHookForward, 10, lookupDevice(expr.MetaKeyOIFNAME, ingressMap))
	t.hook(t.bridge, "input", nftables.ChainHookInput, 0, lookupDevice(expr.MetaKeyIIFNAME, localMap),
		append(deviceBegins(expr.MetaKeyIIFNAME, physicalPrefix), &expr.Verdict{Kind: expr.VerdictAccept}),
		append(deviceBegins(expr.MetaKeyIIFNAME, "kn"), &expr.Verdict{Kind: expr.VerdictDrop}))
	t.hook(t.bridge, "postrouting", nftables.ChainHookPostrouting, 300, setMark(^uint32(markBits), 0),
		hideRouter(uplinkPrefix, mac), hideRouter(vlanPrefix, mac))
	t.hook(t.inet, "zone", nftables.ChainHookPrerouting, -300,
		append([][]expr.Any{zoneOfBridge()}, strayRules()...)...)
	t.hook(t.inet, "state", nftables.ChainHookPrerouting, -150, stateRules()...)
	t.guardTunnels()
}

// hook adds a chain that the kernel calls, with its rules.
func (t *transaction) hook(table *nftables.Table, name string, hook *nftables.ChainHook, priority int32,
	rules ...[]expr.Any) {
	p := nftables.ChainPriority(priority)
	chain := t.AddChain(&nftables.Chain{Name: name, Table: table, Type: nftables.ChainTypeFilter, Hooknum: hook,
		Priority: &p})
	for _, exprs := range rules {
		t.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: exprs})
	}
}

func (t *transaction) verdicts(name string) *nftables.Set {
	return &nftables.Set{Table: t.bridge, Name: name, IsMap: true, KeyType: nftables.TypeIFName,
		KeyByteOrder: binaryutil.NativeEndian, DataType: nftables.TypeVerdict}
}

// addresses returns a set of MAC addresses.
func (t *transaction) addresses(name string) *nftables.Set {
	return &nftables.Set{Table: t.bridge, Name: name, KeyType: nftables.TypeEtherAddr}
}

// changeKeys changes a set whose elements have only a key.
func changeKeys[T comparable](t *transaction, set *nftables.Set, old, next []T, key func(T) []byte) error {
	elements := func(values []T) (all []nftables.SetElement) {
		for _, v := range values {
			all = append(all, nftables.SetElement{Key: key(v)})
		}
		return all
	}
	return t.changeElements(set, elements(without(old, next)), elements(without(next, old)))
}

func (t *transaction) taps() *nftables.Set {
	return &nftables.Set{Table: t.inet, Name: tapSet, KeyType: nftables.TypeIFName,
		KeyByteOrder: binaryutil.NativeEndian}
}

func (t *transaction) zones() *nftables.Set {
	zone := nftables.TypeInteger
	zone.Bytes = 2
	return &nftables.Set{Table: t.inet, Name: zonesMap, IsMap: true, KeyType: nftables.TypeIFName,
		KeyByteOrder: binaryutil.NativeEndian, DataType: zone}
}

// change turns the rules of old into those of r.
func (t *transaction) change(old, r *ruleset) error {
	if err := t.changeMembers(old, r); err != nil {
		return err
	}
	chain := func(name string) *nftables.Chain { return &nftables.Chain{Name: name, Table: t.bridge} }
	for _, name := range slices.Sorted(maps.Keys(r.chains)) {
		if old.chains[name] == nil {
			t.AddChain(chain(name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.chains)) {
		if old.chains[name] != nil && equalRules(old.chains[name], r.chains[name]) {
			continue
		}
		if old.chains[name] != nil {
			t.FlushChain(chain(name))
		}
		for i := range r.chains[name] {
			t.AddRule(&nftables.Rule{Table: t.bridge, Chain: chain(name), Exprs: r.chains[name][i].expressions()})
		}
	}
	err := errors.Join(t.changeVerdicts(localMap, old.local, r.local),
		t.changeVerdicts(sourceMap, old.source, r.source), t.changeVerdicts(egressMap, old.egress, r.egress),
		t.changeVerdicts(ingressMap, old.ingress, r.ingress), t.changeTunnels(old, r),
		changeKeys(t, t.taps(), slices.Collect(maps.Keys(old.local)), slices.Collect(maps.Keys(r.local)), deviceKey),
		changeKeys(t, t.addresses(gatewaySet), old.gateways, r.gateways, macBytes),
		changeKeys(t, t.addresses(routerSet), old.routers, r.routers, macBytes),
		changeKeys(t, t.addresses(transitSet), old.transits, r.transits, macBytes))
	var gone []string
	for _, name := range slices.Sorted(maps.Keys(old.chains)) {
		if r.chains[name] == nil {
			gone = append(gone, name)
			t.FlushChain(chain(name)) // chains and sets can only go when no rule names them
		}
	}
	for _, name := range gone {
		t.DelChain(chain(name))
	}
	for _, g := range slices.Sorted(maps.Keys(old.members)) {
		if _, kept := r.members[g]; !kept {
			t.DelSet(t.memberSet(g, false))
			t.DelSet(t.memberSet(g, true))
		}
	}
	return err
}

// changeVerdicts changes one of the maps from a device to a chain.
func (t *transaction) changeVerdicts(name string, old, next map[string]string) error {
	var gone, added []nftables.SetElement
	for _, device := range slices.Sorted(maps.Keys(old)) {
		if next[device] != old[device] {
			gone = append(gone, nftables.SetElement{Key: deviceKey(device)})
		}
	}
	for _, device := range slices.Sorted(maps.Keys(next)) {
		if next[device] != old[device] {
			added = append(added, nftables.SetElement{Key: deviceKey(device),
				VerdictData: &expr.Verdict{Kind: expr.VerdictGoto, Chain: next[device]}})
		}
	}
	return t.changeElements(t.verdicts(name), gone, added)
}

func (t *transaction) addZones(old, next map[string]uint16) error {
	var gone, added []nftables.SetElement
	for _, bridge := range slices.Sorted(maps.Keys(old)) {
		if _, kept := next[bridge]; !kept {
			gone = append(gone, nftables.SetElement{Key: deviceKey(bridge)})
		}
	}
	for _, bridge := range slices.Sorted(maps.Keys(next)) {
		if _, there := old[bridge]; !there {
			added = append(added, nftables.SetElement{Key: deviceKey(bridge),
				Val: binary.NativeEndian.AppendUint16(nil, next[bridge])})
		}
	}
	return t.changeElements(t.zones(), gone, added)
}

// memberSet returns the set with the addresses of a security group.
func (t *transaction) memberSet(g structs.SecurityGroupID, ipv6 bool) *nftables.Set {
	s := &nftables.Set{Table: t.bridge, Name: memberSetName(g, ipv6), Interval: true, KeyType: nftables.TypeIPAddr}
	if ipv6 {
		s.KeyType = nftables.TypeIP6Addr
	}
	return s
}

func memberSetName(g structs.SecurityGroupID, ipv6 bool) string {
	if ipv6 {
		return "members6-" + string(g)
	}
	return "members4-" + string(g)
}

// changeMembers changes the sets in place, so a new member costs the same in a large group as in a
// small one.
func (t *transaction) changeMembers(old, r *ruleset) error {
	for _, g := range slices.Sorted(maps.Keys(r.members)) {
		before, known := old.members[g]
		for _, ipv6 := range []bool{false, true} {
			set := t.memberSet(g, ipv6)
			if !known {
				t.addSet(set)
			}
			gone := intervals(missing(before, r.members[g], ipv6))
			added := intervals(missing(r.members[g], before, ipv6))
			if err := t.changeElements(set, gone, added); err != nil {
				return err
			}
		}
	}
	return nil
}

// missing returns the prefixes of one IP version that are in a and not in b.
func missing(a, b []netip.Prefix, ipv6 bool) []netip.Prefix {
	return slices.DeleteFunc(without(a, b), func(p netip.Prefix) bool { return p.Addr().Is6() != ipv6 })
}

// intervals returns the elements for prefixes: the first address of each, and the one after its
// last.
func intervals(prefixes []netip.Prefix) []nftables.SetElement {
	var all []nftables.SetElement
	for _, p := range prefixes {
		all = append(all, nftables.SetElement{Key: p.Addr().AsSlice()})
		if after := networks.LastAddress(p).Next(); after.IsValid() {
			all = append(all, nftables.SetElement{Key: after.AsSlice(), IntervalEnd: true})
		}
	}
	return all
}

// elementsPerMessage keeps a message below the limit of 64 KiB for an attribute.
const elementsPerMessage = 500

func (t *transaction) changeElements(set *nftables.Set, gone, added []nftables.SetElement) error {
	for some := range slices.Chunk(gone, elementsPerMessage) {
		if err := t.SetDeleteElements(set, some); err != nil {
			return err
		}
	}
	for some := range slices.Chunk(added, elementsPerMessage) {
		if err := t.SetAddElements(set, some); err != nil {
			return err
		}
	}
	return nil
}

// deviceKey returns the name of a device as the kernel compares it.
func deviceKey(name string) []byte {
	key := make([]byte, unix.IFNAMSIZ)
	copy(key, name)
	return key
}
