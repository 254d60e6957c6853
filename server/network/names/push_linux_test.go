package names

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-ldap/ldap/v3"
	"github.com/hashicorp/go-hclog"
	"github.com/miekg/dns"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

const (
	secret      = "c2VjcmV0LW9mLXRoZS10ZXN0LTEyMzQ1Njc4OTAxMjM="
	wrongSecret = "d3Jvbmctc2VjcmV0"
)

type logBuffer struct {
	sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.Lock()
	defer b.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.Lock()
	defer b.Unlock()
	return b.text.String()
}

// daemon is a server of the operator, in a directory of its own.
type daemon struct {
	t            *testing.T
	dir, address string
	args         []string
	stop         func()
}

// newDaemon copies the program, because AppArmor confines the installed one to the system's directories.
func newDaemon(t *testing.T, program string) *daemon {
	testtool.Slow(t)
	testtool.Need(t, program)
	t.Parallel()
	path, _ := exec.LookPath(program)
	binary, err := os.ReadFile(path)
	require.NoError(t, err)
	d := &daemon{t: t, dir: t.TempDir(), address: testport.Reserve(t)}
	d.args = []string{filepath.Join(d.dir, program)}
	syscall.ForkLock.RLock() // a child that inherits the open file makes it busy
	defer syscall.ForkLock.RUnlock()
	require.NoError(t, os.WriteFile(d.args[0], binary, 0o700))
	return d
}

func (d *daemon) write(name, text string) string {
	path := filepath.Join(d.dir, name)
	require.NoError(d.t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", d.dir)), 0o600))
	return path
}

func (d *daemon) start() {
	cmd, log := exec.Command(d.args[0], d.args[1:]...), &logBuffer{}
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(d.t, cmd.Start())
	d.stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
		if d.t.Failed() {
			d.t.Log(log)
		}
	})
	d.t.Cleanup(d.stop)
	require.Eventually(d.t, func() bool {
		c, err := net.Dial("tcp", d.address)
		return err == nil && c.Close() == nil
	}, time.Minute, 20*time.Millisecond)
}

// testSink pushes to a server in which the operator has given mail.example.org the address 192.0.2.25.
func testSink(t *testing.T, d *daemon, sink, wrong Sink, lookup func(host string) []string) {
	c, log := newCluster(t), &logBuffer{}
	lead := func(s Sink) (stop func()) {
		p := Pusher{Sink: s, Zones: []string{"example.org."}, Logger: hclog.New(&hclog.LoggerOptions{Output: log})}
		runner := &duty.Runner{Logger: p.Logger}
		return background(t, func(ctx context.Context) { p.Run(runner.ForLeader(ctx, "dns"), c.core.Stale) })
	}
	has := func(host string, want ...string) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			assert.ElementsMatch(t, want, lookup(host+".example.org"), "%s", log)
		}, time.Minute, 50*time.Millisecond)
	}
	logs := func(text string, before int) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) { assert.Contains(t, log.String()[before:], text) },
			time.Minute, 20*time.Millisecond)
	}
	c.add("web", "10.0.0.5")
	c.add("web", "fd00::5")
	c.add("mail", "10.0.0.25")
	stop := lead(wrong)
	logs("duty failed", 0)
	stop()
	has("web")

	stop = lead(sink)
	has("web", "10.0.0.5", "fd00::5")
	logs("name not pushed: name=mail.example.org.", 0)
	c.add("web", "10.0.0.6")
	c.remove("fd00::5")
	c.add("old", "10.0.0.7")
	has("web", "10.0.0.5", "10.0.0.6")
	has("old", "10.0.0.7")

	stop() // the next leader knows nothing of the last one
	c.remove("10.0.0.7")
	c.remove("10.0.0.25")
	c.add("new", "10.0.0.8")
	lead(sink)
	has("new", "10.0.0.8")
	has("old")

	d.stop()
	before := len(log.String())
	c.remove("10.0.0.8")
	logs("duty failed", before)
	d.start()
	has("web", "10.0.0.5", "10.0.0.6")
	has("new")

	propose(c, networks.DNSZoneSet, &networks.DNSZoneRequest{Zone: networks.DNSZone{Name: "example.org."},
		Delete: true})
	has("web")
	has("mail", "192.0.2.25")
	has("other", "192.0.2.9") // of another cluster
	require.NotContains(t, log.String(), secret)
	require.NotContains(t, log.String(), wrongSecret)
}

func TestBIND(t *testing.T) {
	d := newDaemon(t, "named")
	host, port, _ := net.SplitHostPort(d.address)
	d.write("zone", `$TTL 60
@ SOA ns.example.net. hostmaster 1 3600 600 86400 60
@ NS ns.example.net.
mail A 192.0.2.25
other A 192.0.2.9
_kilonova.other TXT "kilonova=two" "192.0.2.9"
; The operator has deleted the addresses of this name, but not their marks.
_kilonova.web TXT "kilonova=one" "10.0.0.5"
_kilonova.web TXT "kilonova=one" "fd00::5"
`)
	d.args = append(d.args, "-g", "-n", "1", "-c", d.write("named.conf", fmt.Sprintf(`
options { directory "DIR"; pid-file none; session-keyfile none; listen-on port %s { %s; }; listen-on-v6 { none; };
	recursion no; dnssec-validation no; notify no; };
controls { };
key kilonova { algorithm hmac-sha256; secret "%s"; };
zone "example.org" { type primary; file "zone"; allow-transfer { key kilonova; };
	update-policy { grant kilonova zonesub A AAAA TXT; }; };
`, port, host, secret)))
	d.start()
	sink := RFC2136{Address: d.address, KeyName: "kilonova", Algorithm: "hmac-sha256", Secret: secret, TTL: 60}
	wrong := sink
	wrong.Secret = wrongSecret
	testSink(t, d, sink, wrong, func(name string) (all []string) {
		for _, kind := range []uint16{dns.TypeA, dns.TypeAAAA} {
			reply, err := dns.Exchange(new(dns.Msg).SetQuestion(name+".", kind), d.address)
			if err != nil || !reply.Authoritative {
				return []string{fmt.Sprint(reply, err)}
			}
			all = append(all, data(reply.Answer)...)
		}
		return all
	})
}

func TestSlapd(t *testing.T) {
	d := newDaemon(t, "slapd")
	const base, user = "dc=example,dc=org", "cn=kilonova,dc=example,dc=org"
	d.args = append(d.args, "-d", "none", "-h", "ldaps://"+d.address, "-f", d.write("slapd.conf", `
TLSCertificateFile DIR/cert.pem
TLSCertificateKeyFile DIR/key.pem
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
attributetype ( 1.3.6.1.4.1.2428.20.1.28 NAME 'aAAARecord' EQUALITY caseIgnoreIA5Match
  SYNTAX 1.3.6.1.4.1.1466.115.121.1.26 )
objectclass ( 1.3.6.1.4.1.2428.20.2 NAME 'dNSDomain2' SUP dNSDomain STRUCTURAL MAY aAAARecord )
modulepath /usr/lib/ldap
moduleload back_mdb
database mdb
directory DIR
suffix "`+base+`"
rootdn "`+user+`"
rootpw "`+secret+`"
`))
	trust := d.certify()
	d.start()
	c, err := ldap.DialURL("ldaps://"+d.address, ldap.DialWithTLSConfig(trust))
	require.NoError(t, err)
	require.NoError(t, c.Bind(user, secret))
	for _, e := range [][5]string{{base, "example", "example.org", "192.0.2.1", "zone"},
		{"dc=mail," + base, "mail", "mail.example.org", "192.0.2.25", "mail"},
		{"dc=other.example.org," + base, "other.example.org", "other.example.org", "192.0.2.9", "kilonova=two"}} {
		entry := ldap.NewAddRequest(e[0], nil)
		entry.Attribute("objectClass", []string{"dNSDomain", "domainRelatedObject"})
		for i, attribute := range []string{"dc", "associatedDomain", "aRecord", "description"} {
			entry.Attribute(attribute, []string{e[i+1]})
		}
		require.NoError(t, c.Add(entry))
	}
	require.NoError(t, c.Close())
	sink := LDAP{URL: "ldaps://" + d.address, BindDN: user, Password: secret, BaseDN: base, IPv6: true,
		NameServers: []string{"ns1.example.net.", "ns2.example.net."}, TTL: 60}
	_, err = sink.open(t.Context(), "kilonova=three")
	require.ErrorContains(t, err, "unknown authority")
	sink.TLS = trust
	wrong := sink
	wrong.Password = wrongSecret
	conn, err := sink.open(t.Context(), "kilonova=three")
	require.NoError(t, err)
	const top = "top.example.org."
	want := records{top: {netip.MustParseAddr("10.0.0.1")}}
	require.NoError(t, conn.finish(top, nil))
	first := requireSOA(t, sink, "top.example.org")
	require.NoError(t, conn.finish(top, nil))
	require.Equal(t, first, requireSOA(t, sink, "top.example.org"))
	require.NoError(t, conn.finish(top, want))
	require.Greater(t, requireSOA(t, sink, "top.example.org"), first)
	other, err := sink.open(t.Context(), "kilonova=four")
	require.NoError(t, err)
	require.ErrorContains(t, other.finish(top, nil), "did not make")
	require.NoError(t, conn.replace(top, top, nil, want[top]))
	have, err := conn.list(top)
	require.NoError(t, err)
	require.Equal(t, want, have, "a name that is one of the sink's zones")
	testSink(t, d, sink, wrong, func(name string) (all []string) {
		c, err := ldap.DialURL(sink.URL, ldap.DialWithTLSConfig(trust))
		if err != nil {
			return []string{err.Error()}
		}
		defer func() { _ = c.Close() }()
		found, err := c.Search(&ldap.SearchRequest{BaseDN: base, Scope: ldap.ScopeWholeSubtree,
			Filter: "(associatedDomain=" + name + ")"})
		if err != nil {
			return []string{err.Error()}
		}
		for _, e := range found.Entries {
			all = slices.Concat(all, e.GetAttributeValues("aRecord"), e.GetAttributeValues("aAAARecord"))
		}
		return all
	})
	requireSOA(t, sink, "example.org")
}

// certify writes cert.pem and key.pem, and returns a configuration that trusts them.
func (d *daemon) certify() *tls.Config {
	host, _, _ := net.SplitHostPort(d.address)
	cert, err := exec.Command("openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048", "-subj", "/CN=directory",
		"-addext", "subjectAltName=IP:"+host, "-keyout", filepath.Join(d.dir, "key.pem")).Output()
	require.NoError(d.t, err)
	require.NoError(d.t, os.WriteFile(filepath.Join(d.dir, "cert.pem"), cert, 0o600))
	roots := x509.NewCertPool()
	require.True(d.t, roots.AppendCertsFromPEM(cert))
	return &tls.Config{RootCAs: roots}
}

// requireSOA returns the serial of a zone's only SOA record.
func requireSOA(t *testing.T, sink LDAP, zone string) uint32 {
	c, err := sink.open(t.Context(), "")
	require.NoError(t, err)
	found, err := c.(*directory).search("(&(associatedDomain=%s)(nSRecord=ns2.example.net.))", zone)
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.Regexp(t, `^ns1.example.net. hostmaster.`+zone+`. \d+ 3600 600 86400 60$`,
		found[0].GetAttributeValue("sOARecord"))
	return serialOf(found[0])
}
