package ec2s

import (
	"cmp"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Gateway is an internet gateway. It is attached while the router VPCID has a gateway, which the Network API can
// remove and set as well. A router's gateway without a record has the id of its port.
type Gateway struct {
	structs.Meta
	ID        string            `codec:"id"`
	ProjectID structs.ProjectID `codec:"p"`
	VPCID     structs.RouterID  `codec:"vpc,omitempty"`
}

// maxRecords bounds the internet gateways and the sets of DHCP options of a project, and the route tables of a VPC.
const maxRecords = 200

// GatewayRequest creates or deletes an internet gateway, or records that it was attached or detached. The
// router must have got or lost its gateway earlier in the same batch.
type GatewayRequest struct {
	Gateway Gateway      `codec:"g"`
	Now     structs.Time `codec:"now"`
}

var gatewayTable = state.NewTable("ec2_internet_gateways", func(g *Gateway) []string { return []string{g.ID} },
	state.NewIndex("project", func(g *Gateway, keys *state.Keys) { keys.Add(string(g.ProjectID)) }),
	state.NewIndex("vpc", func(g *Gateway, keys *state.Keys) {
		if g.VPCID != "" {
			keys.Add(string(g.VPCID))
		}
	}))

func init() {
	Taggable("ec2_internet_gateways")
	identities.OnProjectPurge(func(tx *state.Txn, id structs.ProjectID) {
		for _, g := range slices.Collect(gatewayTable.Scan(tx, "project", string(id))) {
			gatewayTable.Delete(tx, g.ID)
		}
	})
}

// AttachedTo returns the VPC that the gateway is attached to, or "".
func (g *Gateway) AttachedTo(r state.Reader) structs.RouterID {
	if v := networks.GetRouter(r, g.VPCID); v != nil && v.ExternalID != "" {
		return v.ID
	}
	return ""
}

// GatewayOf returns the internet gateway that is attached to a VPC, or nil.
func GatewayOf(r state.Reader, vpc structs.RouterID) *Gateway {
	p := networks.GatewayPort(r, vpc)
	if p == nil {
		return nil
	}
	if g := gatewayTable.First(r, "vpc", string(vpc)); g != nil {
		return g
	}
	return &Gateway{ID: string(p.ID), ProjectID: networks.GetRouter(r, vpc).ProjectID, VPCID: vpc}
}

// Gateways returns the internet gateways of a project.
func Gateways(r state.Reader, project structs.ProjectID) []*Gateway {
	all := slices.Collect(gatewayTable.Scan(r, "project", string(project)))
	for v := range networks.ProjectRouters(r, project) {
		if g := GatewayOf(r, v.ID); g != nil && gatewayTable.Get(r, g.ID) == nil {
			all = append(all, g)
		}
	}
	return all
}

func detachGateways(tx *state.Txn, vpc structs.RouterID) {
	for _, g := range slices.Collect(gatewayTable.Scan(tx, "vpc", string(vpc))) {
		gatewayTable.Put(tx, &Gateway{ID: g.ID, ProjectID: g.ProjectID})
	}
}

// addGateway stores a gateway, which may be nil, unless it has a record. Records outlive their routers, so those of
// the routers' own gateways count towards the limit, too.
func addGateway(tx *state.Txn, g *Gateway) error {
	switch {
	case g == nil || gatewayTable.Get(tx, g.ID) != nil:
	case state.Count(gatewayTable, tx, "project", string(g.ProjectID)) >= maxRecords:
		return Refuse(structs.KindQuota, "InternetGatewayLimitExceeded", "A project can have %d internet gateways.",
			maxRecords)
	default:
		gatewayTable.Put(tx, g)
	}
	return nil
}

// GatewayCreate stores a gateway that is not attached.
var GatewayCreate = fsm.RegisterOnce(510, "ec2-gateway-create",
	func(tx *state.Txn, r *GatewayRequest) (fsm.None, error) {
		return fsm.None{}, addGateway(tx, &Gateway{ID: r.Gateway.ID, ProjectID: r.Gateway.ProjectID})
	})

// GatewayAttach attaches a gateway to its VPCID, and gives the running instances there their public addresses.
var GatewayAttach = fsm.RegisterOnce(511, "ec2-gateway-attach",
	func(tx *state.Txn, r *GatewayRequest) (fsm.None, error) {
		g, old := &r.Gateway, gatewayTable.Get(tx, r.Gateway.ID)
		if old == nil || old.VPCID != g.VPCID && old.AttachedTo(tx) != "" {
			return fsm.None{}, structs.Changedf("The internet gateway was changed meanwhile.")
		}
		detachGateways(tx, g.VPCID)
		gatewayTable.Put(tx, g)
		reapplyTables(tx, old.VPCID)
		if _, err := adopt(tx, g.VPCID); err != nil {
			return fsm.None{}, err
		}
		giveAddressesIn(tx, g.VPCID, r.Now)
		return fsm.None{}, applyTables(tx, g.VPCID, r.Now)
	})

// GatewayDetach detaches a gateway from its VPCID.
var GatewayDetach = fsm.RegisterOnce(512, "ec2-gateway-detach",
	func(tx *state.Txn, r *GatewayRequest) (fsm.None, error) {
		_, err := adopt(tx, r.Gateway.VPCID)
		if err := cmp.Or(err, addGateway(tx, &r.Gateway)); err != nil {
			return fsm.None{}, err
		}
		detachGateways(tx, r.Gateway.VPCID)
		return fsm.None{}, applyTables(tx, r.Gateway.VPCID, r.Now)
	})

// GatewayDelete removes a gateway. One that is attached is DependencyViolation.
var GatewayDelete = fsm.RegisterOnce(513, "ec2-gateway-delete",
	func(tx *state.Txn, r *GatewayRequest) (fsm.None, error) {
		g := gatewayTable.Delete(tx, r.Gateway.ID)
		if g == nil {
			g = &r.Gateway // a router's own
		}
		if g.AttachedTo(tx) != "" {
			return fsm.None{}, inUse("The internetGateway '%s' has dependencies and cannot be deleted.",
				ShortID("igw", g.ID))
		}
		reapplyTables(tx, g.VPCID)
		return fsm.None{}, nil
	})
