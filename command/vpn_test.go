package command

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/image/signature/signaturetest"
)

// revoked returns the serial numbers in the CRL, which the CA must have signed.
func revoked(t *testing.T) (serials []string) {
	rootBlock, _ := pem.Decode([]byte(do(t, "ca root")))
	root, err := x509.ParseCertificate(rootBlock.Bytes)
	require.NoError(t, err)
	block, _ := pem.Decode([]byte(do(t, "ca crl")))
	crl, err := x509.ParseRevocationList(block.Bytes)
	require.NoError(t, err)
	require.NoError(t, crl.CheckSignatureFrom(root))
	for _, e := range crl.RevokedCertificateEntries {
		serials = append(serials, e.SerialNumber.String())
	}
	return serials
}

func TestProjectCA(t *testing.T) {
	c := newNetworkCloud(t)
	require.Contains(t, refused(t, "ca root"), "has no CA")
	text := []byte(do(t, "ca issue -usage server web.example.org"))
	web, err := tls.X509KeyPair(text, text)
	require.NoError(t, err)
	root, options := do(t, "ca root"), x509.VerifyOptions{Roots: x509.NewCertPool(), DNSName: "web.example.org"}
	options.Roots.AppendCertsFromPEM([]byte(root))
	_, err = web.Leaf.Verify(options)
	require.NoError(t, err)
	options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	_, err = web.Leaf.Verify(options)
	require.ErrorContains(t, err, "usage")

	signer := signaturetest.New(t, "images", signaturetest.Options{})
	csr := saved(t, "csr", []byte("\uFEFF"+strings.ReplaceAll(signer.CSR(t), "\n", "\r\n")))
	id := do(t, "ca issue -t {{.id}} -usage signing -csr "+csr+" images")
	line := "image create -disk-format raw"
	for key, value := range signer.Sign(t, id, crypto.SHA256, "a disk") {
		line += " -property " + key + "=" + value
	}
	do(t, line+" signed "+saved(t, "disk", []byte("a disk")))
	do(t, "instance run -flavor 1 -network none -image signed a")
	for args, want := range map[string]string{"-usage ca x": "invalid usage", "-days 4000 x": "1 to 3650",
		"-csr " + saved(t, "root", []byte(root)) + " x": "no signing request",
		strings.Repeat("x", 65):                         "invalid name"} {
		require.Contains(t, refused(t, "ca issue "+args), want)
	}

	require.Empty(t, revoked(t))
	do(t, "ca revoke web.example.org web.example.org")
	require.Equal(t, []string{web.Leaf.SerialNumber.String()}, revoked(t))
	do(t, "ca revoke "+id)
	require.Len(t, revoked(t), 2)
	require.Contains(t, refused(t, "instance run -flavor 1 -network none -image signed b"), "has the certificate")
	require.Regexp(t, `( +\d{4}-\d\d-\d\d \d\d:\d\d:\d\dZ){2}\n`, do(t, "ca list"))
	require.Contains(t, run(t, "ca", "reset").err, "Deleted: ")
	require.Equal(t, "[]", do(t, "ca list -json"))
	id = do(t, "ca issue -t {{.id}} again")
	require.NotEqual(t, root, do(t, "ca root"))
	c.switchProject("other")
	require.Contains(t, refused(t, "ca revoke "+id), "no certificate")
}

func TestVPN(t *testing.T) {
	newNetworkCloud(t, func(o *compute.Options) { o.VPN, o.Legacy = compute.VPN{Image: "disk", Flavor: "1"}, true })
	require.Contains(t, refused(t, "vpn create me"), "there are 0 networks")
	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	do(t, "network create -cidr 10.1.0.0/24 -router main web")
	do(t, "network create -cidr 10.2.0.0/24 alone")
	everything := func() string {
		return do(t, "floating-ip list") + do(t, "security-group list") + do(t, "instance list") +
			do(t, "api GET /network/v2.0/ports?fields=id") +
			do(t, "api GET /network/v2.0/routers?fields=routes")
	}
	before := everything()
	for args, want := range map[string]string{"-network alone": "is no network of", "-clients 10.1.0.0/16": "overlap",
		"-clients fd00::/64": "IPv4 prefix", "-key missing": "key"} {
		require.Contains(t, refused(t, "vpn create "+args+" me"), want)
	}
	require.Equal(t, before, everything())
	require.Contains(t, refused(t, "ca root"), "has no CA")

	require.Regexp(t, `\nremote 192\.0\.2\.\d+ 2000\n`, do(t, "vpn create -port 2000 me"))
	require.Contains(t, refused(t, "vpn create me"), "already")
	require.Contains(t, refused(t, "ca reset"), "VPN")
	instance := do(t, "vpn status -t {{.instance_id}}")
	const cloudpipe = "/compute/v2.1/os-cloudpipe"
	send := func(line, body string) string { return do(t, "api -body "+saved(t, "body", []byte(body))+" "+line) }
	require.Contains(t, send("POST "+cloudpipe, `{"cloudpipe": {}}`), instance)
	send("PUT "+cloudpipe+"/configure-project", `{"configure_project": {"vpn_ip": "192.0.2.254", "vpn_port": "443"}}`)
	require.Contains(t, do(t, "api GET "+cloudpipe), `"192.0.2.254"`)
	require.Contains(t, do(t, "vpn profile you"), "\nremote 192.0.2.254 443\n")
	require.Contains(t, do(t, "api POST /compute/v2.1/os-certificates"), "PRIVATE KEY")
	require.Contains(t, do(t, "api GET /compute/v2.1/os-certificates/root"), strings.Split(do(t, "ca root"), "\n")[2])

	do(t, "instance delete "+instance)
	require.Equal(t, "invalid", do(t, "vpn status -t {{.state}}"))
	require.Contains(t, run(t, "vpn", "delete").err, "Deleted: ")
	require.Contains(t, refused(t, "vpn delete"), "has no VPN")
	require.Equal(t, before, everything())
	require.Len(t, revoked(t), 1)
}

func TestVPNNeedsNoDefaults(t *testing.T) {
	newNetworkCloud(t, func(o *compute.Options) { o.VPN = compute.VPN{Image: "disk", Flavor: "1"} })
	const v2 = " /network/v2.0/"
	for _, id := range regexp.MustCompile(`[0-9a-f-]{36}`).FindAllString(
		do(t, "api GET"+v2+"default-security-group-rules?fields=id"), -1) {
		do(t, "api DELETE"+v2+"default-security-group-rules/"+id)
	}
	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	id := do(t, "network create -t {{.id}} -cidr 10.1.0.0/24 -router main web")
	do(t, "api -body "+saved(t, "body", []byte(`{"network": {"port_security_enabled": false}}`))+" PUT"+v2+
		"networks/"+id)
	do(t, "vpn create me")
	require.Contains(t, do(t, "api GET"+v2+"ports?name=kilonova-vpn&fields=port_security_enabled"), "true")
	require.Contains(t, do(t, "api GET"+v2+"security-groups?name=kilonova-vpn"), `"egress"`)
	do(t, "vpn delete")
}

func TestRevokeAllOfAName(t *testing.T) {
	newNetworkCloud(t)
	first := do(t, "ca issue -t {{.id}} bob")
	for _, name := range []string{"bob", "bob", "alice", first, first} {
		do(t, "ca issue "+name)
	}
	do(t, "ca revoke "+first)
	require.Len(t, revoked(t), 1)
	do(t, "ca revoke bob")
	require.Len(t, revoked(t), 3)
	require.Contains(t, refused(t, "ca revoke carol"), "no certificate")
}

// newVPNCloud has all that a VPN needs.
func newVPNCloud(t *testing.T) {
	newNetworkCloud(t, func(o *compute.Options) { o.VPN = compute.VPN{Image: "disk", Flavor: "1"} })
	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	do(t, "network create -cidr 10.1.0.0/24 -router main web")
}

func TestInvalidVPNGivesNoProfile(t *testing.T) {
	newVPNCloud(t)
	for _, breaks := range []string{"ca revoke kilonova-vpn", "instance delete kilonova-vpn"} {
		do(t, "vpn create me")
		do(t, breaks)
		before := do(t, "ca list")
		require.Contains(t, refused(t, "vpn profile you"), "the VPN is invalid")
		require.Equal(t, before, do(t, "ca list"))
		do(t, "vpn delete")
	}
}

func TestVPNMistakes(t *testing.T) {
	newVPNCloud(t)
	for _, name := range []string{"", "a\nb", strings.Repeat("x", 65)} {
		require.Contains(t, run(t, "vpn", "create", name).err, "invalid name")
	}
	require.Contains(t, refused(t, "vpn status"), "has no VPN")
	do(t, "network create -cidr 10.2.0.0/24 -router main db")
	require.Regexp(t, "there are 2 networks.*-network", refused(t, "vpn create me"))
}

func TestNamesOfAServer(t *testing.T) {
	newNetworkCloud(t)
	csr := saved(t, "csr", []byte(signaturetest.New(t, "other", signaturetest.Options{}).CSR(t)))
	for _, line := range []string{"ca issue -usage server ", "ca issue -usage server -csr " + csr + " "} {
		for name, host := range map[string]string{"Web.example.org": "web.example.org", "192.0.2.1": "192.0.2.1",
			"fd00::1": "fd00::1", "*.example.org": "a.example.org"} {
			block, _ := pem.Decode([]byte(do(t, line+name)))
			c, err := x509.ParseCertificate(block.Bytes)
			require.NoError(t, err)
			require.NoError(t, c.VerifyHostname(host))
		}
		for _, name := range []string{"a b", "a..b", "a.", "ä", "*"} {
			require.Contains(t, run(t, append(strings.Fields(line), name)...).err, "invalid name of a server")
		}
	}
	require.Zero(t, run(t, "ca", "issue", "a b").code)
}

func TestFloatingIPsWithForwardings(t *testing.T) {
	newVPNCloud(t)
	do(t, "vpn create me")
	address := do(t, "vpn status -t {{.address}}")
	require.Regexp(t, address+` +ACTIVE +kilonova-vpn +- +udp 1194 to [\d.]+:1194`, do(t, "floating-ip list"))
	require.Contains(t, refused(t, "floating-ip detach "+address), "forwards udp 1194")
	require.Contains(t, refused(t, "floating-ip delete "+address), "kilonova vpn delete")

	target := do(t, "floating-ip list -t {{range.}}{{range.port_forwardings}}"+
		`"internal_port_id":"{{.internal_port_id}}","internal_ip_address":"{{.internal_ip_address}}"{{end}}{{end}}`)
	id := do(t, "floating-ip create -t {{.id}}")
	do(t, "api -body "+saved(t, "body", []byte(`{"port_forwarding": {"protocol": "tcp", "internal_port": 80,
		"external_port_range": "8000:8009", `+target+`}}`))+" POST /network/v2.0/floatingips/"+id+"/port_forwardings")
	r := run(t, "floating-ip", "delete", id)
	require.Zero(t, r.code, r.err)
	require.Contains(t, r.err, "port forwardings tcp 8000-8009 to 10.1.0.")
}
