package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
)

var balancerResource = newResource(resource{word: "load-balancer", noun: "load balancer",
	api: (*connection).balancerAPI, path: "lbaas/loadbalancers", one: "loadbalancer", many: "loadbalancers",
	ofProject: true})

func (c *connection) balancerAPI() (*service, error) {
	return c.open(c.clients.LoadBalancer)
}

// balancerView is a load balancer as the command line prints it.
type balancerView struct {
	ID           string   `json:"id" column:"ID"`
	Name         string   `json:"name" column:"Name"`
	Address      string   `json:"vip_address" column:"Address"`
	FloatingIPs  []string `json:"floating_ips" column:"Floating IP"`
	Status       string   `json:"operating_status" column:"Status"`
	Provisioning string   `json:"provisioning_status" column:"Provisioning"`
	Job          string   `json:"job" column:"Job"`
	Reason       string   `json:"reason"`
	Host         string   `json:"host"`
	NetworkID    string   `json:"vip_network_id"`
	PortID       string   `json:"vip_port_id"`
	ProjectID    string   `json:"project_id"`
}

// balancerTree is a load balancer with its parts.
type balancerTree struct {
	balancerView
	Listeners []struct {
		Protocol string `json:"protocol"`
		Port     int    `json:"protocol_port"`
		Status   string `json:"operating_status"`
		Pools    []struct {
			ID string `json:"id"`
			// `create` records the members' port in Description, so that `add` knows it for an empty pool.
			Description string       `json:"description"`
			Members     []memberView `json:"members"`
		} `json:"pools"`
	} `json:"listeners"`
}

type memberView struct {
	ID      string     `json:"id"`
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	Port    uint16     `json:"protocol_port"`
	Status  string     `json:"operating_status"`
	Reason  string     `json:"reason"`
}

func init() {
	r := balancerResource
	registerParent(groupUse, r.word, "Serve several instances at one address",
		"Manages load balancers, which pass the connections to one address on to instances. A job has its own: see "+
			"the block balancer. `openstack loadbalancer` has further settings.")
	register(func() *definition { return listCommand[balancerView](r, "Lists the load balancers of the project.") })
	register(func() *definition {
		return r.command(definition{name: "status", usage: "[options] ID|NAME", synopsis: "Show a load balancer",
			output: true, min: 1, max: 1,
			prose: "Shows a load balancer with its ports and members, and why a member gets no connections."},
			func(ctx context.Context, q *request) error {
				return q.each(ctx, r, q.args, func(item record) error { return q.printBalancer(ctx, item.text("id")) })
			})
	})
	register(func() *definition {
		return deleteCommand(r, "Deletes load balancers with their listeners and pools, and with the floating IP that "+
			"`create` has made. Their connections end, and their instances stay.", deleteBalancer)
	})
}

func (q *request) balancerTree(ctx context.Context, id string) (*balancerTree, error) {
	var answer struct {
		Statuses struct {
			Tree balancerTree `json:"loadbalancer"`
		} `json:"statuses"`
	}
	err := q.in.call(ctx, http.MethodGet, balancerResource.at(id, "status"), nil, &answer)
	return &answer.Statuses.Tree, err
}

func (q *request) printBalancer(ctx context.Context, id string) error {
	tree, err := q.balancerTree(ctx, id)
	if err != nil {
		return err
	}
	return q.print(tree, tree.write)
}

func (t *balancerTree) write(w io.Writer) {
	about := [][2]string{{"ID", t.ID}, {"Name", t.Name}, {"Address", t.Address}}
	for _, row := range [][2]string{{"Floating IP", joined(t.FloatingIPs)}, {"Status", t.Status},
		{"Provisioning", t.Provisioning}, {"Reason", t.Reason}, {"Job", t.Job}, {"Host", t.Host}} {
		if row[1] != "" && row[1] != joined(nil) {
			about = append(about, row)
		}
	}
	details(w, about)
	rows := [][]string{{"Port", "Protocol", "Member", "Address", "Status", "Reason"}}
	for _, l := range t.Listeners {
		before := len(rows)
		for _, p := range l.Pools {
			for _, m := range p.Members {
				rows = append(rows, []string{fmt.Sprint(l.Port), l.Protocol, m.Name,
					netip.AddrPortFrom(m.Address, m.Port).String(), m.Status, m.Reason})
			}
		}
		if len(rows) == before {
			rows = append(rows, []string{fmt.Sprint(l.Port), l.Protocol, "", "", l.Status, "it has no members"})
		}
	}
	_, _ = fmt.Fprintln(w)
	table(w, rows)
}

// floatingMark returns the description of the floating IP that goes with a load balancer.
func floatingMark(id string) string { return "load balancer " + id }

func deleteBalancer(ctx context.Context, q *request, item record) error {
	id := item.text("id")
	if err := q.in.call(ctx, http.MethodDelete, balancerResource.at(id)+"?cascade=true", nil, nil); err != nil {
		return err
	}
	network, err := q.networkAPI()
	if err != nil {
		return err
	}
	own, err := floatingIPResource.list(ctx, network,
		url.Values{"description": {floatingMark(id)}, "project_id": {item.text("project_id")}}, true)
	for i := 0; err == nil && i < len(own); i++ {
		if own[i].text("port_id") == "" { // otherwise someone has given it another use
			err = floatingIPResource.remove(ctx, network, own[i])
		}
	}
	return err
}

// awaitBalancer waits until the host has applied the last change.
func (q *request) awaitBalancer(ctx context.Context, id string) error {
	_, err := q.await(ctx, balancerResource, q.in, id, "Waiting for its host", func(item record) (bool, error) {
		switch status, reason := item.text("provisioning_status"), item.text("reason"); {
		case item == nil:
			return false, errors.New("the load balancer was deleted")
		case status == "ACTIVE":
			return true, nil
		case reason != "" || status == "ERROR":
			return false, fmt.Errorf("the load balancer does not run: %s", cmp.Or(reason, status))
		}
		return false, nil
	})
	return err
}
