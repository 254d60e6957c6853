package problem

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/balancer"
)

func ofBalancers(rd state.Reader, _ structs.Time) (all []problem) {
	for b := range networks.Balancers(rd) {
		if b.AdminDown {
			continue
		}
		id, status := string(b.ID), balancer.StatusOf(rd, b)
		name := "Load balancer " + cmp.Or(b.Name, id)
		p := problem{key: key{project: b.ProjectID, subject: id}, next: command("load-balancer status", id)}
		switch status.Balancer() {
		case balancer.Error:
			p.kind, p.what = balancerDown, because(name+" is down", cmp.Or(status.Reason, "all its members fail"))
		case balancer.Degraded:
			p.kind, p.what = balancerDegraded, name+" has members that fail"
		default:
			continue
		}
		all = append(all, p)
	}
	return all
}
