package ec2s

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// RouteTable decides the networks.Egress of its subnets by its default routes. Its routes to interfaces are extra
// routes of the router, and so apply to the whole VPC.
type RouteTable struct {
	structs.Meta
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	VPCID     structs.RouterID  `codec:"vpc"`
	Routes    []Route           `codec:"r,omitempty"`
}

// Route is a route of a table. It stays when its target goes, and then drops its packets.
type Route struct {
	Destination netip.Prefix `codec:"d"`
	Target      Target       `codec:"t"`
}

// Target is where a route leads. One field is set.
type Target struct {
	GatewayID string         `codec:"igw,omitempty"`
	NATID     structs.PortID `codec:"nat,omitempty"`
	PortID    structs.PortID `codec:"eni,omitempty"`
	// Open is whatever gateway the router has, with networks.EgressOpen. The main table of a router that the
	// Network API has made begins with such routes.
	Open bool `codec:"open,omitempty"`
}

var everyIPv4, everyIPv6 = netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")

// RouteRequest adds a route, or replaces the one with its destination, or removes that if it has no Target.
type RouteRequest struct {
	VPCID   structs.RouterID `codec:"vpc"`
	TableID string           `codec:"id"`
	Route   Route            `codec:"r"`
	Replace bool             `codec:"re,omitempty"`
	Now     structs.Time     `codec:"now"`
}

// TableRequest creates or deletes a route table. The main one, and one with subnets, are DependencyViolation.
type TableRequest struct {
	VPCID structs.RouterID `codec:"vpc"`
	ID    string           `codec:"id"`
	Now   structs.Time     `codec:"now"`
}

// AssociationRequest gives a subnet the table To instead of From, where "" is none. Without a subnet it replaces
// the main table.
type AssociationRequest struct {
	VPCID    structs.RouterID `codec:"vpc"`
	SubnetID structs.SubnetID `codec:"s,omitempty"`
	From     string           `codec:"from,omitempty"`
	To       string           `codec:"to,omitempty"`
	Now      structs.Time     `codec:"now"`
}

var tableTable = state.NewTable("ec2_route_tables", func(t *RouteTable) []string { return []string{t.ID} },
	state.NewIndex("vpc", func(t *RouteTable, keys *state.Keys) { keys.Add(string(t.VPCID)) }),
	state.NewIndex("port", func(t *RouteTable, keys *state.Keys) {
		var seen []structs.PortID
		for _, route := range t.Routes {
			if id := route.Target.PortID; id != "" && !slices.Contains(seen, id) {
				seen = append(seen, id)
				keys.Add(string(id))
			}
		}
	}))

func init() {
	Taggable("ec2_route_tables")
	state.AfterDelete("ports", func(tx *state.Txn, id []string) { // the next port with the address must get nothing
		followPort(tx, structs.PortID(id[0]))
	})
	networks.OnAddressChange(followPort)
	settings.OnFormat(fsm.FormatOwners, func(tx *state.Txn) { // fills in networks.Egress.Routes
		for _, t := range slices.Collect(tableTable.Scan(tx, "port")) {
			reapplyTables(tx, t.VPCID)
		}
	})
}

// followPort gives the routes to an interface its present address.
func followPort(tx *state.Txn, id structs.PortID) {
	t := tableTable.First(tx, "port", string(id))
	if t != nil {
		reapplyTables(tx, t.VPCID)
	}
}

// MainTable returns the route table for the subnets of a VPC that have no other.
func MainTable(r state.Reader, v *VPC) *RouteTable {
	if t := tableTable.Get(r, v.MainTableID); t != nil {
		return t
	}
	return &RouteTable{ID: v.MainTableID, ProjectID: v.ProjectID, VPCID: v.ID,
		Routes: []Route{{everyIPv4, Target{Open: true}}, {everyIPv6, Target{Open: true}}}}
}

// Tables returns the route tables of a VPC.
func Tables(r state.Reader, v *VPC) []*RouteTable {
	if all := slices.Collect(tableTable.Scan(r, "vpc", string(v.ID))); len(all) > 0 {
		return all
	}
	return []*RouteTable{MainTable(r, v)}
}

// Subnets returns the subnets that are associated with the table.
func (t *RouteTable) Subnets(r state.Reader) (ids []structs.SubnetID) {
	for s := range subnetTable.Scan(r, "table", t.ID) {
		if SubnetVPC(r, networks.GetSubnet(r, s.ID)) == t.VPCID {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// Shown returns the routes that users see. An open route has the router's gateway as its target, and is left out
// if it has no effect.
func (t *RouteTable) Shown(r state.Reader) (routes []Route) {
	for _, route := range t.Routes {
		if route.Target.Open {
			g := GatewayOf(r, t.VPCID)
			if g == nil || route.Destination == everyIPv6 && !HasIPv6(r, GetVPC(r, t.VPCID)) {
				continue
			}
			route.Target = Target{GatewayID: g.ID}
		}
		routes = append(routes, route)
	}
	return routes
}

// Leads reports whether the target of a route exists in a VPC.
func (route Route) Leads(r state.Reader, vpc structs.RouterID) bool {
	if id := route.Target.GatewayID; id != "" {
		g := GatewayOf(r, vpc)
		return g != nil && g.ID == id
	}
	return route.extra(r, vpc).NextHop.IsValid()
}

// Active reports whether the router forwards by this route. A route to an interface becomes inactive
// when the Network API removes its extra route, and a route to a
// NAT gateway when it takes the gateway's floating IP.
func (route Route) Active(r state.Reader, vpc structs.RouterID) bool {
	if route.Target.PortID != "" {
		return slices.Contains(networks.GetRouter(r, vpc).Routes, route.extra(r, vpc))
	}
	if route.Target.NATID != "" && len(slices.Collect(networks.PortFloatingIPs(r, route.Target.NATID))) == 0 {
		return false
	}
	return route.Leads(r, vpc)
}

// extra returns the route with the first address of its interface or NAT gateway in the VPC, or zero for none.
func (route Route) extra(r state.Reader, vpc structs.RouterID) networks.Route {
	if p := networks.GetPort(r, cmp.Or(route.Target.PortID, route.Target.NATID)); p != nil {
		for _, ip := range p.FixedIPs {
			s := networks.GetSubnet(r, ip.SubnetID)
			if s != nil && ip.Address.Is4() == route.Destination.Addr().Is4() && SubnetVPC(r, s) == vpc {
				return networks.Route{Destination: route.Destination, NextHop: ip.Address}
			}
		}
	}
	return networks.Route{}
}

// egress returns the restriction of the table's subnets.
func (t *RouteTable) egress(r state.Reader) networks.Egress {
	e := networks.Egress{Mode: networks.EgressNone, NoIPv6: true, Closed: closedVersions(r, t.VPCID)}
	for _, route := range t.Routes {
		if route.Target.PortID != "" && settings.Reached(r, fsm.FormatOwners) {
			hop := route.extra(r, t.VPCID).NextHop
			e.Routes = append(e.Routes, networks.Route{Destination: route.Destination, NextHop: hop})
		}
		g := gatewayTable.Get(r, route.Target.GatewayID)
		switch attached := g != nil && g.VPCID == t.VPCID; {
		case route.Destination == everyIPv6:
			e.NoIPv6 = !attached && !route.Target.Open
		case route.Target.Open:
			e.Mode = networks.EgressOpen
		case attached:
			e.Mode = networks.EgressFloating
		case route.Target.NATID != "":
			e.Mode, e.NATPort = networks.EgressNAT, route.Target.NATID
		}
	}
	return e
}

// applyTables makes the router of a VPC do what its tables and its network ACL say.
func applyTables(tx *state.Txn, id structs.RouterID, now structs.Time) error {
	v, router := *GetVPC(tx, id), networks.GetRouter(tx, id)
	egress, own := []networks.Egress{MainTable(tx, &v).egress(tx)}, []networks.Route(nil)
	seen := map[Route]bool{}
	for _, t := range Tables(tx, &v) {
		for s := range subnetTable.Scan(tx, "table", t.ID) {
			e := t.egress(tx)
			e.SubnetID = s.ID
			egress = append(egress, e)
		}
		for _, route := range t.Routes {
			if route.Target.PortID == "" || seen[route] {
				continue
			}
			seen[route] = true
			if extra := route.extra(tx, id); extra.NextHop.IsValid() {
				own = append(own, extra)
			}
		}
	}
	restricts := slices.ContainsFunc(egress, networks.Egress.Restricts)
	if !restricts && !slices.ContainsFunc(egress, func(e networks.Egress) bool { return len(e.Routes) > 0 }) {
		egress = nil
	}
	if restricts && !slices.ContainsFunc(router.Egress, networks.Egress.Restricts) {
		if err := checkHosts(tx, id, fsm.FormatAWS, "route tables and DHCP options"); err != nil {
			return err
		}
	}
	routes := slices.DeleteFunc(slices.Clone(router.Routes), func(route networks.Route) bool {
		return slices.Contains(v.Routes, route) || slices.Contains(own, route)
	})
	if len(routes)+len(own) > max(networks.MaxRoutes, len(router.Routes)) {
		return Refuse(structs.KindQuota, "RouteLimitExceeded", "A VPC can have %d routes to interfaces.",
			networks.MaxRoutes)
	}
	// The first route to a destination counts.
	if err := networks.SetRouting(tx, router, egress, slices.Concat(own, routes), now); err != nil {
		return err
	}
	if !slices.Equal(v.Routes, own) {
		v.Routes = own
		vpcTable.Put(tx, &v)
	}
	return nil
}

// reapplyTables is applyTables after something that tables refer to has gone or changed. That adds no first
// restriction. It fails only if a route revives while the router has no room, and that route then stays a blackhole.
func reapplyTables(tx *state.Txn, id structs.RouterID) {
	if router := networks.GetRouter(tx, id); router != nil {
		_ = applyTables(tx, id, router.UpdatedAt)
	}
}

// dropTable removes a table and its associations.
func dropTable(tx *state.Txn, t *RouteTable) {
	for _, old := range slices.Collect(subnetTable.Scan(tx, "table", t.ID)) {
		s := *old
		s.TableID = ""
		subnetTable.Put(tx, &s)
	}
	tableTable.Delete(tx, t.ID)
}

// tableIn adopts a VPC, and returns it and a copy of one of its tables.
func tableIn(tx *state.Txn, vpc structs.RouterID, id string) (*VPC, *RouteTable, error) {
	v, err := adopt(tx, vpc)
	t := tableTable.Get(tx, id)
	if err != nil || t == nil || t.VPCID != vpc {
		return nil, nil, cmp.Or(err, notFound("InvalidRouteTableID.NotFound", "rtb", id))
	}
	return v, new(*t), nil
}

// TableCreate creates a route table without routes.
var TableCreate = fsm.RegisterOnce(514, "ec2-route-table-create",
	func(tx *state.Txn, r *TableRequest) (fsm.None, error) {
		v, err := adopt(tx, r.VPCID)
		if err != nil {
			return fsm.None{}, err
		}
		if state.Count(tableTable, tx, "vpc", string(v.ID)) >= maxRecords {
			return fsm.None{}, Refuse(structs.KindQuota, "RouteTableLimitExceeded", "A VPC can have %d route tables.",
				maxRecords)
		}
		tableTable.Put(tx, &RouteTable{ID: r.ID, ProjectID: v.ProjectID, VPCID: v.ID})
		return fsm.None{}, nil
	})

// TableDelete removes a route table.
var TableDelete = fsm.RegisterOnce(515, "ec2-route-table-delete",
	func(tx *state.Txn, r *TableRequest) (fsm.None, error) {
		v, t, err := tableIn(tx, r.VPCID, r.ID)
		if err != nil {
			return fsm.None{}, err
		}
		if t.ID == v.MainTableID || len(t.Subnets(tx)) > 0 {
			return fsm.None{}, inUse("The routeTable '%s' has dependencies and cannot be deleted.",
				ShortID("rtb", t.ID))
		}
		dropTable(tx, t)
		return fsm.None{}, applyTables(tx, v.ID, r.Now)
	})

// TableAssociate changes the route table of a subnet, or the main one.
var TableAssociate = fsm.RegisterOnce(516, "ec2-route-table-associate",
	func(tx *state.Txn, r *AssociationRequest) (fsm.None, error) {
		v, _, err := tableIn(tx, r.VPCID, cmp.Or(r.To, r.From))
		if err != nil {
			return fsm.None{}, err
		}
		if r.SubnetID == "" {
			if v.MainTableID != r.From {
				return fsm.None{}, structs.Changedf("The main route table was replaced meanwhile.")
			}
			v.MainTableID = cmp.Or(r.To, r.From)
			vpcTable.Put(tx, v)
			return fsm.None{}, applyTables(tx, v.ID, r.Now)
		}
		s := networks.GetSubnet(tx, r.SubnetID)
		if s == nil || SubnetVPC(tx, s) != v.ID {
			return fsm.None{}, invalid("The route table and the subnet belong to different VPCs.")
		}
		record := SubnetOf(tx, s)
		old := tableTable.Get(tx, record.TableID)
		if old != nil && old.VPCID == v.ID && old.ID != r.From && old.ID != r.To {
			return fsm.None{}, Refuse(structs.KindConflict, "Resource.AlreadyAssociated",
				"The subnet is associated with %s.", ShortID("rtb", old.ID))
		}
		record.TableID = r.To
		subnetTable.Put(tx, &record)
		if old != nil && old.VPCID != v.ID { // the Network API has moved the subnet
			reapplyTables(tx, old.VPCID)
		}
		return fsm.None{}, applyTables(tx, v.ID, r.Now)
	})

// maxTableRoutes bounds the routes of a table, including those that lead nowhere.
const maxTableRoutes = 50

// RouteChange changes a route.
var RouteChange = fsm.RegisterOnce(517, "ec2-route", func(tx *state.Txn, r *RouteRequest) (fsm.None, error) {
	v, t, err := tableIn(tx, r.VPCID, r.TableID)
	if err != nil {
		return fsm.None{}, err
	}
	to, remove := r.Route.Destination, r.Route.Target == Target{}
	same := func(route Route) bool { return route.Destination == to }
	switch exists := slices.ContainsFunc(t.Shown(tx), same); {
	case slices.ContainsFunc(BlocksOf(tx, v), func(b netip.Prefix) bool { return Covers(b, to) }):
		return fsm.None{}, invalid("The destination %s is inside the VPC, whose local route cannot be changed.", to)
	case !exists && (remove || r.Replace):
		return fsm.None{}, Refuse(structs.KindNotFound, "InvalidRoute.NotFound", "There is no route to %s in %s.", to,
			ShortID("rtb", t.ID))
	case exists && !remove && !r.Replace:
		return fsm.None{}, Refuse(structs.KindConflict, "RouteAlreadyExists",
			"The route identified by %s already exists.", to)
	case !exists && len(t.Routes) >= maxTableRoutes:
		return fsm.None{}, Refuse(structs.KindQuota, "RouteLimitExceeded", "A table can have %d routes.",
			maxTableRoutes)
	}
	t.Routes = slices.DeleteFunc(slices.Clone(t.Routes), same)
	if !remove {
		t.Routes = append(t.Routes, r.Route)
	}
	tableTable.Put(tx, t)
	if !remove {
		err = checkRoute(tx, v, r.Route)
	}
	return fsm.None{}, cmp.Or(err, applyTables(tx, v.ID, r.Now))
})

// checkRoute refuses a route that was just stored, if the router cannot do what it says.
func checkRoute(r state.Reader, v *VPC, route Route) error {
	switch {
	case route.Target.PortID == "" && route.Destination.Bits() != 0, route.Target.NATID != "" &&
		route.Destination != everyIPv4:
		return structs.Errorf(structs.KindNotSupported, "A route to a gateway must have the destination 0.0.0.0/0, or "+
			"::/0 for an internet gateway.")
	case !route.Leads(r, v.ID):
		return invalid("The target is not in the VPC of the route table, or has no address of the route's IP version.")
	}
	// Each table may repeat the same routes, and the state machine waits: look at each route once.
	tables, leads, extras := Tables(r, v), map[Route]bool{}, []Route(nil)
	live := make([][]Route, len(tables))
	for i, t := range tables {
		for _, one := range t.Shown(r) {
			if _, seen := leads[one]; !seen {
				leads[one] = one.Leads(r, v.ID)
				if leads[one] && one.Target.PortID != "" && one.Destination.Overlaps(route.Destination) {
					extras = append(extras, one)
				}
			}
			if leads[one] {
				live[i] = append(live[i], one)
			}
		}
	}
	for _, extra := range extras {
		if i := slices.IndexFunc(live, extra.contradicts); i >= 0 {
			return structs.Errorf(structs.KindNotSupported, "A route to an interface applies to the whole VPC, but "+
				"%s would have another target than %s for %s.", ShortID("rtb", tables[i].ID),
				ShortID("eni", extra.Target.PortID), extra.Destination)
		}
	}
	return nil
}

// contradicts reports whether a table has another target for the route's destination. Only routes to that
// very destination count, and routes to interfaces that cover it; the longest prefix decides.
func (route Route) contradicts(table []Route) bool {
	best := Route{Target: route.Target}
	for _, own := range table {
		applies := own.Destination == route.Destination ||
			own.Target.PortID != "" && Covers(own.Destination, route.Destination)
		if applies && own.Destination.Bits() > best.Destination.Bits() {
			best = own
		}
	}
	return best.Target != route.Target
}
