//go:build e2e

package e2e

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGuideReplaceALostServer(t *testing.T) {
	t.Parallel()
	s, page := newGuideSite(t, 3), readPage(t, "recovery.md")
	first, lost := s.nodes[0], s.nodes[2]
	first.run("kilonova init -bridge br-public -cidr 192.0.2.0/24 -gateway 192.0.2.1 -pool 192.0.2.100-192.0.2.199")
	token := first.run("kilonova join-token create -server 2>/dev/null")
	for _, m := range s.nodes[1:] {
		m.run("kilonova join -client " + token)
	}
	const listPeers, healthy = "kilonova operator raft list-peers", `(.* yes .* complete +ok(\n|$)){3}`
	first.addBlankImage()
	first.await(listPeers, healthy)
	s.awaitHosts(first)

	lost.cutPower()
	lost.run(`rm -r /var/lib/kilonova /etc/kilonova/agent.hcl /etc/systemd/system/kilonova* /run/enabled
		ip link set eth0 up`)
	peers := first.await(listPeers, "unreachable")
	id := regexp.MustCompile(`(?m)^(\S+) .* unreachable$`).FindStringSubmatch(peers)[1]
	createToken := page.take("join-token create -server", "-server", "-server -host "+lost.name)
	token = first.run("exec 2>/dev/null\n" + createToken)
	page.follow(lost, "server-id", "ID-OF-THE-LOST-SERVER", id)
	page.follow(lost, "kilonova join TOKEN", "TOKEN", "-client "+token)

	require.Regexp(t, id+" +10.0.0.3:4747", first.await(listPeers, healthy))
	require.Equal(t, "kilonova", lost.apiUser())
	s.awaitHosts(first)
}
