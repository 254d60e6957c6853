//go:build e2e

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

func TestGuideHighAvailability(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "openstack")
	s, page := newGuideSite(t, 3), readPage(t, "high-availability.md")
	server := s.ops
	server.run("kilonova init -client=false")
	server.profile += ". /etc/kilonova/openrc\n"
	server.addBlankImage()
	token := server.run("kilonova join-token create 2>/dev/null")
	for _, m := range s.nodes {
		m.run("kilonova join " + token)
	}

	server.writeBlock(s.fenceAll(page.take("# /etc/kilonova/fence.hcl")))
	page.follow(server, "systemctl restart")
	s.awaitHosts(server)
	page.follow(server, "volume type create")
	page.follow(server, "instance run")
	page.follow(server.until(`(?s)in sync.*in sync`), "volume status")
	const identity = "kilonova instance status -t '{{.id}} {{.addresses}}' db; kilonova volume list -t " +
		"'{{range .}}{{.id}} {{.status}}{{end}}'"
	before := server.run(identity)

	first := s.awaitInstance("db", nil)
	first.cutPower()
	second := s.awaitInstance("db", first)
	require.Equal(t, first.name, s.switchedOff())
	page.follow(server, "$ kilonova host status", "node-1", first.name)
	page.follow(server, "instance list")
	require.Equal(t, before, server.run(identity))
	first.powerOn()
	server.await("kilonova volume status db-root", `(?s)in sync.*in sync`)
	page.follow(server.until(""), "$ kilonova status")

	// Without an answer of the BMC, the instance must wait for the operator.
	server.run("kill $(cat /run/bmc-" + second.name + ".pid)")
	second.cutPower()
	server.await("kilonova host status -t '{{.status}}' "+second.name, "^down$")
	page.follow(server, "$ kilonova host fence node-2", "$ ", "$ ! ", "node-2", second.name)
	require.Equal(t, second.name, server.run("kilonova instance status -t '{{.host}}' db"))
	page.follow(server, "$ kilonova host fence -confirm-off", "node-2", second.name)
	s.awaitInstance("db", second)
	require.Equal(t, before, server.run(identity))
	page.requireComplete()
}
