package network

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/filelock"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Checks tries the kernel and the bridges of a host, whether its agent runs or not. Only BridgeMappings
// and Namespace of cfg count. The caller adds the commands for the firewall to the cure of CheckBridge.
func Checks(cfg Config) []driver.HostCheck {
	modules := checkModules(probe())
	if modules.Blocks != "" {
		return []driver.HostCheck{modules}
	}
	modules = withPortFeatures(modules, inScratch(probePortFeatures))
	host, err := openSpace(cfg.Namespace)
	if err != nil {
		return []driver.HostCheck{modules, notTried(err)}
	}
	defer host.close()
	path, err := host.lockPath("check")
	if err != nil {
		return []driver.HostCheck{modules, notTried(err)}
	}
	lock, err := filelock.Wait(path) // commands share the names of their devices
	if err != nil {
		return []driver.HostCheck{modules, notTried(err)}
	}
	defer func() { _ = lock.Close() }()
	c := newCrossings(host, false)
	defer c.close()
	return append([]driver.HostCheck{modules}, c.check(cfg.BridgeMappings)...)
}

// check is Checks for a running agent. missing is the result of probe.
func (d *dataplane) check(missing map[networks.NetworkType]string) []driver.HostCheck {
	if err := (bridgeFilter{}).load(); err != nil { // it was unloaded
		return []driver.HostCheck{checkModules(missingAll(err.Error()))}
	}
	var err error
	if !d.hasPortFeatures {
		err = inScratch(probePortFeatures)
		d.hasPortFeatures = err == nil
	}
	return append([]driver.HostCheck{withPortFeatures(checkModules(missing), err)},
		d.crossings.check(d.cfg.BridgeMappings)...)
}

// withPortFeatures adds the result of probePortFeatures to CheckModules. A failure blocks nothing, because other
// ports work.
func withPortFeatures(c driver.HostCheck, err error) driver.HostCheck {
	switch {
	case err == nil && c.Passed:
		c.Text += ", and what QoS policies and trunks need"
	case c.Passed:
		c.Passed, c.Text, c.Cure = false, err.Error(), bridgeFilter{}.cure()
	case err != nil:
		c.Text += "; " + err.Error()
	}
	return c
}

func notTried(err error) driver.HostCheck {
	return driver.HostCheck{Name: CheckBridge, Text: "cannot send a packet across a bridge: " + err.Error()}
}

// checkModules describes the result of probe.
func checkModules(missing map[networks.NetworkType]string) driver.HostCheck {
	c := driver.HostCheck{Name: CheckModules, Passed: len(missing) == 0,
		Text: strings.Join(slices.Compact(slices.Sorted(maps.Values(missing))), "; ")}
	switch {
	case c.Passed:
		c.Text = "the kernel has bridges, tap devices, VXLAN, VLAN, nftables and br_netfilter"
	case missing[networks.TypeLocal] != "":
		c.Blocks = driver.AbilityNetworks
	}
	if strings.HasPrefix(c.Text, kernelCannot) || strings.HasPrefix(c.Text, needsBridgeFilter) {
		c.Cure = bridgeFilter{}.cure()
	}
	return c
}

// check returns CheckBridge, and then CheckPhysical for each physical network that has no bridge.
func (c *crossings) check(mappings map[string]string) []driver.HostCheck {
	var bridges []string
	var missing []driver.HostCheck
	for _, physical := range slices.Sorted(maps.Keys(mappings)) {
		name, problem := mappings[physical], ""
		switch link, err := c.host.LinkByName(name); {
		case isGone(err) && name != NATBridge:
			problem = "does not exist"
		case err == nil && link.Type() != "bridge":
			problem = "is a device of type " + link.Type()
		default:
			bridges = append(bridges, name)
			continue
		}
		missing = append(missing, driver.HostCheck{Name: CheckPhysical,
			Text:   fmt.Sprintf("%s of bridge_mappings %s (want a Linux bridge with a network card)", name, problem),
			Blocks: driver.Ability(instances.AbilityPhysical(physical))})
	}
	slices.Sort(bridges)
	return append([]driver.HostCheck{c.checkPackets(slices.Compact(bridges))}, missing...)
}

// checkPackets sends packets across the scratch bridge and the given ones. Only a loss of IPv4 packets
// on the scratch bridge blocks networks: instances work without IPv6, and without a physical network.
func (c *crossings) checkPackets(bridges []string) driver.HostCheck {
	if err := c.makeScratch(); err != nil {
		return notTried(err)
	}
	result := driver.HostCheck{Name: CheckBridge}
	var crossed, skipped, problems []string
	for _, name := range append([]string{c.scratch}, bridges...) {
		shown := "bridge " + name
		if name == c.scratch {
			shown = "the bridges of networks (" + bridgePrefix + "...)"
		}
		lost, blocks, err := c.try(name)
		switch {
		case isGone(err) && name == NATBridge:
			skipped = append(skipped, "; not tried: "+shown+", which the agent makes")
		case errors.Is(err, errNotForwarding) && name != c.scratch:
			skipped = append(skipped, fmt.Sprintf("; not tried: %s (%v)", shown, err))
		case err != nil:
			problems = append(problems, fmt.Sprintf("cannot try %s: %v", shown, err))
		case lost != "":
			problems = append(problems, "the host drops "+lost+" "+shown)
		default:
			crossed = append(crossed, shown)
		}
		if blocks && name == c.scratch {
			result.Blocks = driver.AbilityNetworks
		}
	}
	result.Passed = len(problems) == 0
	result.Text = cmp.Or(strings.Join(problems, "; "),
		"packets cross "+strings.Join(crossed, ", ")+strings.Join(skipped, ""))
	return result
}

// try describes the packets that are lost on a bridge; "" if none are.
func (c *crossings) try(name string) (lost string, blocks bool, err error) {
	bridge, err := c.host.LinkByName(name)
	switch {
	case err != nil:
		return "", false, err
	case name == NATBridge:
		out, in, err := c.routed(bridge)
		switch {
		case !out:
			lost = "packets to other machines from"
		case !in:
			lost = "packets from other machines to the floating IPs on"
		}
		return lost, false, err
	}
	ipv4, ipv6, err := c.across(bridge)
	switch {
	case !ipv4:
		lost = "packets that cross"
	case !ipv6:
		lost = "IPv6 packets that cross"
	}
	return lost, !ipv4 && err == nil, err
}
