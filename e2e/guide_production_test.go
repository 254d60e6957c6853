//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/ca"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// productionGuide follows the page "A production cluster".
type productionGuide struct {
	*guideSite
	page    *manualPage
	first   *guideMachine
	servers allMachines
	public  *ca.Authority // all machines trust it
}

func TestGuideProduction(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "keepalived", "prometheus", "promtool", "curl", "openssl")
	s, page := newGuideSite(t, 4), readPage(t, "production.md")
	page.skip("bond-slaves", "it needs a switch, and a kernel with bonds and VLANs")
	for _, key := range []string{"-y ifenslave", "-y keepalived", "-y prometheus", "certbot certonly", "image create"} {
		page.skip(key, "it needs the internet")
	}
	public, root, err := ca.New("public", 365*24*time.Hour)
	require.NoError(t, err)
	g := &productionGuide{guideSite: s, page: page, first: s.nodes[0], servers: s.nodes[:3], public: public}
	for _, m := range append([]*guideMachine{s.ops}, s.nodes...) {
		m.write("/etc/ssl/certs/ca-certificates.crt", string(root.Certificate))
	}

	g.writeSettings(g.startBucket())
	g.startCluster()
	g.shareAddress()
	g.getCertificates()
	g.bootAndBackUp()
	g.startAlerts()
	require.Contains(t, page.follow(g.first, "$ kilonova operator selftest"), " 0 failed")
	g.renewCertificate()
	g.loseServer()
	page.requireComplete()
}

// issue leaves a certificate in /run/lineage, with the file names of certbot.
func (g *productionGuide) issue(m *guideMachine, name string, days int) {
	pair, err := g.public.Issue(ca.Request{Names: []string{name}, Roles: []ca.Role{ca.CLI}, Region: "r",
		Lifetime: time.Duration(days) * 24 * time.Hour})
	require.NoError(g.t, err)
	m.write("/run/lineage/fullchain.pem", string(pair.Certificate))
	m.write("/run/lineage/privkey.pem", string(pair.Key))
}

const offsiteSettings = `ports { http = 443 }
tls {
	public_cert_file = "/run/lineage/fullchain.pem"
	public_key_file  = "/run/lineage/privkey.pem"
}
server {
	s3 {
		enabled     = true
		reserve_mib = 1
	}
}
`

// startBucket makes ops a cloud of its own, which serves https://s3.example.org/backups.
func (g *productionGuide) startBucket() s3Key {
	g.issue(g.ops, "s3.example.org", 90)
	g.ops.write("/etc/kilonova/offsite.hcl", offsiteSettings)
	g.ops.run("kilonova init -client=false")
	key := s3KeyOf(g.t, g.ops.run("kilonova aws credentials -env"))
	g.ops.run("rm /etc/kilonova/clouds.yaml") // the page's commands must not reach this cloud
	g.ops.profile += fmt.Sprintf(`bucket() {
		curl -sS --fail-with-body --aws-sigv4 aws:amz:us-east-1:s3 -u %s:%s \
			-H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "$@" https://s3.example.org/backups
	}
	`, key.AccessKeyID, key.SecretAccessKey)
	g.ops.await("bucket -X PUT", "")
	return key
}

func (g *productionGuide) writeSettings(key s3Key) {
	g.page.follow(g.first, "openssl rand", "S3_SECRET_KEY", key.SecretAccessKey)
	g.first.writeBlock(g.fenceAll(g.page.take("# /etc/kilonova/server.hcl", "S3_ACCESS_KEY", key.AccessKeyID)))
	g.first.writeBlock(g.page.take("# /etc/kilonova/host.hcl"))
	g.page.follow(g.first, "scp -rp")
}

func (g *productionGuide) startCluster() {
	require.NotContains(g.t, g.page.follow(g.first, "$ kilonova init"), "not off-site")
	token := g.first.run("exec 2>/dev/null\n" + g.page.take("join-token create -server"))
	for _, m := range g.servers[1:] {
		g.page.follow(m, "join -client", "TOKEN", token)
	}
	token = g.first.run("exec 2>/dev/null\n" + g.page.take("join-token create\n"))
	g.page.follow(g.nodes[3], "join -bridge", "TOKEN", token)
	g.awaitHosts(g.first)
	g.page.follow(g.first.until(`(.* yes .* complete +ok\n){3}`), "$ kilonova operator raft list-peers")
	for _, m := range g.servers {
		require.Equal(g.t, "kilonova", m.apiUser())
	}
}

func (g *productionGuide) shareAddress() {
	for _, m := range g.servers {
		m.writeBlock(g.page.take("global_defs"))
		g.page.follow(m, "enable --now keepalived")
	}
	g.page.follow(g.servers, "ip -brief")
}

// allMachines repeats a script on each machine until exactly one prints something.
type allMachines []*guideMachine

func (all allMachines) run(script string) string {
	_, out := all.onlyAnswer(script)
	return out
}

func (all allMachines) onlyAnswer(script string) (from *guideMachine, answer string) {
	eventually(all[0].t, 4*time.Minute, script, func() error {
		answers := 0
		for _, m := range all {
			if out := m.run(script); out != "" {
				from, answer = m, out
				answers++
			}
		}
		if answers != 1 {
			return fmt.Errorf("%d machines answer (want 1)", answers)
		}
		return nil
	})
	return from, answer
}

// holder waits until exactly one server has the shared address, and returns it.
func (g *productionGuide) holder() *guideMachine {
	m, _ := g.servers.onlyAnswer("ip address show to 10.0.0.10")
	return m
}

// certbot does what the real one does for a new or renewed certificate.
func (g *productionGuide) certbot(m *guideMachine, days int) {
	g.issue(m, "cloud.example.com", days)
	hook := regexp.MustCompile(`--deploy-hook (\S+)`).FindStringSubmatch(g.page.take("certbot certonly"))[1]
	m.write(hook, g.page.take("#!/bin/sh"))
	m.run("chmod +x " + hook + "; RENEWED_LINEAGE=/run/lineage " + hook)
}

func (g *productionGuide) getCertificates() {
	for _, m := range g.servers {
		g.certbot(m, 60)
		g.page.follow(m, "public_cert_file")
	}
	g.page.follow(g.first, "-public-url")
	g.page.follow(g.ops.until(""), "$ . ~/admin.openrc")
	g.ops.profile += ". ~/admin.openrc\n"
	require.Equal(g.t, "600", g.ops.run("stat -c %a admin.openrc"))
	require.Contains(g.t, g.first.run("kilonova init"), "Nothing needs to change")
}

// renewCertificate wants that clients get a renewed certificate, and that the metric follows it.
func (g *productionGuide) renewCertificate() {
	g.certbot(g.first, 90)
	g.first.eventually(`openssl s_client -connect 127.0.0.1:4746 -servername cloud.example.com </dev/null |
		openssl x509 | cmp - /run/lineage/fullchain.pem`)
	g.awaitQuery(`round((kilonova_certificate_expiry_timestamp_seconds{certificate="http"} - time()) / 86400) == 90`)
}

func (g *productionGuide) bootAndBackUp() {
	g.first.addBlankImage()
	g.page.follow(g.first, "$ kilonova instance run")
	from := g.awaitInstance("web", nil)
	g.page.follow(g.first, "migrate -live")
	g.awaitInstance("web", from)
	g.page.follow(g.first.until(`(?m) 1$`), "placement failover")

	g.page.follow(g.first, "backup policy set")
	g.page.follow(g.first, "backup list")
	require.Regexp(g.t, `(?s)<Key>clouds/.*<Key>instances/`, g.ops.run("bucket"))
	// Another server's copy of the files is enough to read the backups.
	require.Contains(g.t, g.servers[2].run("kilonova backup extract -config /etc/kilonova/server.hcl"), "web")
}

func (g *productionGuide) startAlerts() {
	g.page.follow(g.first, "alerts.yml")
	jobs := readPage(g.t, "monitoring.md").take("scrape_configs:", "https://10.0.0.1:", "https://10.0.0.10:")
	g.ops.write("/etc/prometheus/prometheus.yml", jobs+"global: {scrape_interval: 5s, evaluation_interval: 2s}\n")
	g.ops.run("sed -i 's/for: 2m/for: 10s/' /etc/prometheus/kilonova-alerts.yml; rm -rf /var/lib/prometheus/metrics2/*")
	g.page.follow(g.ops, "restart prometheus")
	g.page.follow(g.ops.until(`(?s)=> 3 .*=> 4 |=> 4 .*=> 3 `), "sum by (job)")
}

func (g *productionGuide) awaitQuery(query string) {
	g.t.Helper()
	g.ops.await("curl -sS localhost:9090/api/v1/query --data-urlencode 'query="+query+"'", `"value"`)
}

func (g *productionGuide) loseServer() {
	lost := g.holder()
	if g.awaitInstance("web", nil) != lost {
		g.first.run("kilonova instance migrate -live -host " + lost.name + " web")
	}
	g.ops.await("kilonova status", "")
	lost.cutPower()
	g.awaitInstance("web", lost) // through the shared name, with the public certificate
	require.Equal(g.t, lost.name, g.switchedOff())
	g.page.follow(g.ops.until(""), "$ kilonova host status node-1", "node-1", lost.name)
	g.awaitQuery(`ALERTS{alertstate="firing", kind="host-down", subject="` + lost.name + `"}`)
	g.page.follow(g.ops.until("KilonovaServerDown"), "ALERTS")
	g.awaitQuery(`sum(up{job="kilonova-hosts"}) == 3`)

	lost.powerOn()
	g.page.follow(lost, "enable --now keepalived")
	g.ops.await("kilonova status", "")
	g.awaitQuery(`absent(ALERTS{alertstate="firing", severity="critical"})`)

	// The address also leaves a machine that stays up without its agent.
	stopped := g.holder()
	stopped.run("systemctl stop kilonova")
	g.ops.await("kilonova instance list", "web")
	require.NotEqual(g.t, stopped.name, g.holder().name)
}
