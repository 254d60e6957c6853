package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/subnets"
)

var routerResource = newResource(resource{word: "router", noun: "router", api: (*connection).networkAPI,
	path: "routers", one: "router", many: "routers", ofProject: true})

type routerView struct {
	ID        string        `json:"id" column:"ID"`
	Name      string        `json:"name" column:"Name"`
	Status    string        `json:"status" column:"Status"`
	Gateway   routerGateway `json:"gateway" api:"external_gateway_info" column:"Gateway"`
	Networks  []string      `json:"networks" column:"Networks"`
	ProjectID string        `json:"project_id"`
}

type routerGateway struct {
	NetworkID string `json:"network_id"`
	Addresses []struct {
		Address string `json:"ip_address"`
	} `json:"external_fixed_ips"`
}

func (g routerGateway) String() string {
	var addresses []string
	for _, a := range g.Addresses {
		addresses = append(addresses, a.Address)
	}
	return joined(addresses)
}

func init() {
	routerResource.enrich = addRouterNetworks
	registerParent(groupUse, "router", "Connect networks",
		"Manages routers, which connect networks with each other and with an external network.")
	register(func() *definition {
		return listCommand[routerView](routerResource, "Lists the routers of the project.")
	})
	register(func() *definition { return statusCommand[routerView](routerResource) })
	register(func() *definition {
		return deleteCommand(routerResource, "Disconnects routers from their networks and deletes them. It fails "+
			"while floating IPs lead through the router.", removeRouter)
	})
	register(func() *definition {
		var gateway string
		return createCommand[routerView](routerResource, definition{
			prose: "Creates a router. `kilonova router connect` adds networks.",
			flags: func(set *flag.FlagSet) {
				set.StringVar(&gateway, "gateway", "", "The external `NETWORK`, or none. Default: the only one")
			},
		}, func(ctx context.Context, q *request) (object, error) {
			if gateway == "none" {
				return object{}, nil
			}
			external, err := (&networkClient{q.in}).externalNetwork(ctx, gateway)
			if gateway == "" && errors.As(err, new(missingError)) {
				return object{}, nil
			} else if err != nil {
				return nil, err
			}
			return object{"external_gateway_info": object{"network_id": external.ID}}, nil
		})
	})
	register(func() *definition { return routerChange("connect", "Connect networks to a router", connectNetwork) })
	register(func() *definition {
		return routerChange("disconnect", "Disconnect networks from a router", disconnectNetwork)
	})
}

// addRouterNetworks adds the names of the networks that the routers connect.
func addRouterNetworks(ctx context.Context, q *request, routers []record) error {
	interfaces, err1 := portResource.list(ctx, q.in, url.Values{"device_owner": {ownerRouter}}, true)
	networks, err2 := networkResource.list(ctx, q.in, nil, true)
	names := namesByID(networks)
	for _, router := range routers {
		connected := []string{}
		for _, port := range interfaces {
			if id := port.text("network_id"); port.text("device_id") == router.text("id") {
				connected = append(connected, cmp.Or(names[id], id))
			}
		}
		slices.Sort(connected)
		router["networks"], _ = json.Marshal(slices.Compact(connected))
	}
	return cmp.Or(err1, err2)
}

func namesByID(items []record) map[string]string {
	names := map[string]string{}
	for _, item := range items {
		names[item.text("id")] = item.text("name")
	}
	return names
}

func routerChange(verb, synopsis string,
	change func(ctx context.Context, in *service, router, network record) error) *definition {
	return routerResource.command(definition{name: verb, usage: "[options] ID|NAME NETWORK...", min: 2, max: -1,
		synopsis: synopsis, prose: headingOf(verb) + "s all subnets of the networks. An external network is the " +
			"router's gateway.",
	}, func(ctx context.Context, q *request) error {
		router, err := routerResource.find(ctx, q.in, q.args[0])
		if err != nil {
			return err
		}
		return q.each(ctx, networkResource, q.args[1:], func(network record) error {
			err := change(ctx, q.in, router, network)
			if err == nil {
				q.notef("%sed: %s.", headingOf(verb), networkResource.label(network))
			}
			return err
		})
	})
}

func setGateway(ctx context.Context, in *service, router record, gateway object) error {
	_, err := routerResource.send(ctx, in, http.MethodPut, routerResource.at(router.text("id")),
		object{"external_gateway_info": gateway})
	return err
}

func connectNetwork(ctx context.Context, in *service, router, network record) error {
	if string(network["router:external"]) == "true" {
		return setGateway(ctx, in, router, object{"network_id": network.text("id")})
	}
	var subnets []string
	if _ = json.Unmarshal(network["subnets"], &subnets); len(subnets) == 0 {
		return errors.New("the network has no subnet")
	}
	for _, id := range subnets {
		path := routerResource.at(router.text("id"), "add_router_interface")
		if err := in.call(ctx, http.MethodPut, path, object{"subnet_id": id}, nil); err != nil {
			return err
		}
	}
	return nil
}

func disconnectNetwork(ctx context.Context, in *service, router, network record) error {
	if view, _ := viewOf[routerView](router); view.Gateway.NetworkID == network.text("id") {
		return setGateway(ctx, in, router, object{})
	}
	removed, err := removeInterfaces(ctx, in, router, url.Values{"network_id": {network.text("id")}})
	if err == nil && removed == 0 {
		return errors.New("the network is not connected to the router")
	}
	return err
}

// removeInterfaces removes the interfaces of a router that match a query, and returns their number.
func removeInterfaces(ctx context.Context, in *service, router record, query url.Values) (int, error) {
	query["device_id"], query["device_owner"] = []string{router.text("id")}, []string{ownerRouter}
	interfaces, err := portResource.list(ctx, &service{ServiceClient: in.ServiceClient}, query, true)
	if err != nil {
		return 0, err
	}
	if len(interfaces) > 1 {
		if err := requireUnneeded(ctx, in, router.text("id"), interfaces); err != nil {
			return 0, err
		}
	}
	for _, port := range interfaces {
		path := routerResource.at(router.text("id"), "remove_router_interface")
		if err := in.call(ctx, http.MethodPut, path, object{"port_id": port.text("id")}, nil); err != nil {
			return 0, err
		}
	}
	return len(interfaces), nil
}

// requireUnneeded fails if the API would refuse to remove one of a router's interfaces, so that it does not remove
// only some.
func requireUnneeded(ctx context.Context, in *service, id string, interfaces []record) error {
	router, err1 := routerResource.get(ctx, in, id)
	floating, err2 := floatingIPResource.list(ctx, in, url.Values{"router_id": {id}}, true)
	var routes struct {
		Routes []struct{ Destination, NextHop string }
	}
	if err := cmp.Or(err1, err2, router.into(&routes)); err != nil {
		return err
	}
	users := map[string]string{} // by the address that they lead to
	for _, r := range routes.Routes {
		users[r.NextHop] = "the route to " + r.Destination
	}
	for _, f := range floating {
		users[f.text("fixed_ip_address")] = "the floating IP " + f.text("floating_ip_address")
	}
	for _, item := range interfaces {
		var port ports.Port
		if err := item.into(&port); err != nil {
			return err
		}
		for _, ip := range port.FixedIPs {
			subnet, err := subnets.Get(ctx, in.ServiceClient, ip.SubnetID).Extract()
			if err != nil {
				return err
			}
			prefix, _ := netip.ParsePrefix(subnet.CIDR) // an invalid one contains nothing
			for text, user := range users {
				if address, _ := netip.ParseAddr(text); prefix.Contains(address) {
					return fmt.Errorf("%s needs the router's interface in %s: remove it first", user, prefix)
				}
			}
		}
	}
	return nil
}

func removeRouter(ctx context.Context, q *request, router record) error {
	// Without this check, a refusal would leave the router with some of its networks.
	floating, err := floatingIPResource.list(ctx, q.in, url.Values{"router_id": {router.text("id")}}, true)
	if err != nil {
		return err
	}
	if len(floating) > 0 {
		return fmt.Errorf("the floating IP %s leads through the router (want `kilonova floating-ip detach` first)",
			floating[0].text("floating_ip_address"))
	}
	var routes struct{ Routes []any }
	if err := router.into(&routes); err != nil {
		return err
	}
	if len(routes.Routes) > 0 { // they go with the router, but would keep their interfaces
		path := routerResource.at(router.text("id"))
		if _, err := routerResource.send(ctx, q.in, http.MethodPut, path, object{"routes": []any{}}); err != nil {
			return err
		}
	}
	if _, err := removeInterfaces(ctx, q.in, router, url.Values{}); err != nil {
		return err
	}
	return routerResource.remove(ctx, q.in, router)
}
