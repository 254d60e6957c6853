package networks

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Topic names a part of the state that views of hosts depend on: a host, network, router or
// security group.
type Topic string

// Topics of the parts of the state. TopicAgents changes when a host can carry other networks, or
// has another tunnel address.
const TopicAgents Topic = "agents"

func hostTopic(id structs.HostID) Topic           { return Topic("host/" + id) }
func networkTopic(id structs.NetworkID) Topic     { return Topic("network/" + id) }
func routerTopic(id structs.RouterID) Topic       { return Topic("router/" + id) }
func groupTopic(id structs.SecurityGroupID) Topic { return Topic("group/" + id) }

// Topics returns the topics that the view of a host depends on, sorted.
func (v *HostView) Topics(id structs.HostID) []Topic {
	topics := []Topic{TopicAgents, hostTopic(id)}
	for i := range v.Networks {
		topics = append(topics, networkTopic(v.Networks[i].ID))
	}
	for i := range v.Routers {
		topics = append(topics, routerTopic(v.Routers[i].ID))
		// The router depends on its networks, also on those that the host cannot carry.
		for _, one := range v.Routers[i].Interfaces {
			topics = append(topics, networkTopic(one.NetworkID))
		}
		if e := v.Routers[i].External; e != nil {
			topics = append(topics, networkTopic(e.NetworkID))
		}
	}
	for i := range v.Groups {
		topics = append(topics, groupTopic(v.Groups[i].ID))
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// TopicsOf returns the topics that a change of the state concerns; nil if no view depends on it. It
// runs for every change that is committed.
func TopicsOf(c state.Change) []Topic {
	switch v := either(c).(type) {
	case *Port:
		before, _ := c.Before.(*Port)
		after, _ := c.After.(*Port)
		return append(portTopics(before), portTopics(after)...)
	case *Network:
		return []Topic{networkTopic(v.ID)}
	case *Subnet:
		return []Topic{networkTopic(v.NetworkID)}
	case *Router:
		topics := []Topic{routerTopic(v.ID)}
		for _, r := range []any{c.Before, c.After} {
			if r, ok := r.(*Router); ok && r.GatewayHostID != "" {
				topics = append(topics, hostTopic(r.GatewayHostID))
			}
		}
		return topics
	case *SecurityGroup:
		return []Topic{groupTopic(v.ID)}
	case *SecurityGroupRule:
		return []Topic{groupTopic(v.GroupID)}
	case *FloatingIP:
		var topics []Topic
		for _, f := range []any{c.Before, c.After} {
			if f, ok := f.(*FloatingIP); ok && f.RouterID != "" {
				topics = append(topics, routerTopic(f.RouterID))
			}
		}
		return topics
	case *Agent:
		return []Topic{TopicAgents}
	}
	return nil
}

func either(c state.Change) any {
	if c.After != nil {
		return c.After
	}
	return c.Before
}

// portTopics returns the topics of a port, which may be nil.
func portTopics(p *Port) []Topic {
	if p == nil {
		return nil
	}
	var topics []Topic
	if !p.external() { // most hosts have the external network, and few of them the router
		topics = append(topics, networkTopic(p.NetworkID))
	}
	if p.router() {
		topics = append(topics, routerTopic(structs.RouterID(p.DeviceID)))
	}
	for _, b := range append([]Binding{p.Binding}, p.Others...) {
		if b.HostID != "" {
			topics = append(topics, hostTopic(b.HostID))
		}
	}
	for _, g := range p.Groups {
		topics = append(topics, groupTopic(g))
	}
	return topics
}
