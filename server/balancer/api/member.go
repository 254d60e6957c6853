package api

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// absentOfMember is like absentOfBalancer.
var absentOfMember = object{"monitor_address": nil, "request_sriov": false, "vnic_type": "normal"}

func (h handlers) memberRoutes() []httpapi.Route {
	k := &resource{handlers: h, kind: balancer.Members, one: "member", many: "members", below: balancer.Pools,
		views: (*view).members, add: addMember,
		change: func(b *networks.Balancer, pool, id string, f fields) error {
			p, i, err := findMember(b, pool, id)
			if err != nil {
				return err
			}
			return decodeMember(&p.Members[i], f)
		},
		remove: func(b *networks.Balancer, pool, id string) error {
			p, i, err := findMember(b, pool, id)
			if err == nil {
				p.Members = slices.Delete(p.Members, i, i+1)
			}
			return err
		}}
	return append(k.routes(),
		httpapi.Route{Method: http.MethodPut, Path: k.path(), Rule: k.kind.Update, Body: anyObject,
			Status: http.StatusAccepted, Handler: k.replaceMembers})
}

func findMember(b *networks.Balancer, pool, id string) (p *networks.Pool, i int, err error) {
	if p, err = findPool(b, pool); err != nil {
		return nil, 0, err
	}
	i = slices.IndexFunc(p.Members, func(m networks.PoolMember) bool { return m.ID == id })
	if i < 0 {
		return nil, 0, balancer.Members.NotFound(id)
	}
	return p, i, nil
}

func (v *view) members(pool string) []object {
	all, p := []object{}, v.Pool(pool)
	if p == nil {
		return all
	}
	statuses, reasons := v.status.Members(p)
	for i := range p.Members {
		m := &p.Members[i]
		var subnet structs.SubnetID
		if m.SubnetGiven { // Terraform would replace a member that has one which it has not set
			subnet = m.SubnetID
		}
		all = append(all, v.part(&m.Part, statuses[i], absentOfMember, object{"address": m.Address.String(),
			"protocol_port": m.Port, "subnet_id": orNil(subnet), "weight": m.Weight, "backup": m.Backup,
			"monitor_port": orNil(m.MonitorPort), "reason": reasons[i]}))
	}
	return all
}

// memberPlace has the fields of a member that cannot change.
type memberPlace struct {
	Address  netip.Addr       `json:"address" required:"true"`
	Port     int              `json:"protocol_port" required:"true"`
	SubnetID structs.SubnetID `json:"subnet_id"`
}

func newMember(f fields) (networks.PoolMember, error) {
	var in memberPlace
	m := networks.PoolMember{Weight: 1}
	err := decodeMember(&m, f, &in)
	m.Address, m.Port = in.Address, in.Port
	m.SubnetID, m.SubnetGiven = in.SubnetID, in.SubnetID != ""
	return m, err
}

func addMember(b *networks.Balancer, pool string, f fields) (id string, err error) {
	p, err := findPool(b, pool)
	if err != nil {
		return "", err
	}
	m, err := newMember(f)
	p.Members = append(p.Members, m)
	return m.ID, err
}

func decodeMember(m *networks.PoolMember, f fields, further ...any) error {
	in := struct {
		Weight      int  `json:"weight"`
		Backup      bool `json:"backup"`
		MonitorPort *int `json:"monitor_port"`
	}{m.Weight, m.Backup, &m.MonitorPort}
	err := f.decode(&m.Part, absentOfMember, append(further, &in)...)
	m.Weight, m.Backup = in.Weight, in.Backup
	m.MonitorPort = orZero(in.MonitorPort)
	return err
}

// replaceMembers sets all members of a pool. One with the address and port of an old one keeps its id.
func (k *resource) replaceMembers(r *httpapi.Request) (any, error) {
	wanted, err := bodyOf[[]fields](r, k.many)
	if err != nil {
		return nil, err
	}
	additive, err := flag(r, "additive_only")
	if err != nil {
		return nil, err
	}
	if len(wanted) > networks.MaxMembers {
		return nil, httpapi.Forbidden("Quota has been met for resources: a load balancer has at most %d members.",
			networks.MaxMembers)
	}
	_, _, err = k.Change(r.Context(), r.Caller, k.kind.Update, k.ref(r), func(b *networks.Balancer) error {
		p, err := findPool(b, r.Vars["parent"])
		if err != nil {
			return err
		}
		owner := policy.Target{ProjectID: b.ProjectID}
		err = r.Caller.Authorize(k.kind.Create, owner)
		if !additive {
			err = cmp.Or(err, r.Caller.Authorize(k.kind.Delete, owner))
		}
		if err != nil {
			return err
		}
		rest := p.Members
		p.Members = nil
		for _, f := range wanted {
			m, err := newMember(f.clone())
			if err != nil {
				return err
			}
			same := func(o networks.PoolMember) bool { return o.Address == m.Address && o.Port == m.Port }
			if i := slices.IndexFunc(rest, same); i >= 0 {
				m.ID, m.CreatedAt = rest[i].ID, rest[i].CreatedAt
				m.SubnetID = cmp.Or(m.SubnetID, rest[i].SubnetID)
				rest = slices.Delete(rest, i, i+1)
			}
			p.Members = append(p.Members, m)
		}
		if additive {
			p.Members = append(rest, p.Members...)
		}
		return nil
	})
	return nil, err
}
