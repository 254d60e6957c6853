package command

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/compute"
)

func TestDNSZonesAndFloatingIPsAtBoot(t *testing.T) {
	newNetworkCloud(t)
	do(t, "network create -external -physical provider -cidr 192.0.2.0/24 outside")
	do(t, "network create -cidr 10.1.0.0/24 -router main -floating-ips -domain example.org web")
	do(t, "instance run -flavor 1 -image disk one")
	address := do(t, "floating-ip list -t {{range.}}{{.address}}{{end}}")
	require.Regexp(t, `one\.example\.org\. +`+address+` .* is in no zone`, do(t, "dns records"))
	do(t, "dns set-zone -allow admin -name-server ns.example.net Example.org")
	require.Regexp(t, `example\.org\. +\w+ +ns\.example\.net\.`, do(t, "dns zones"))
	require.Regexp(t, `one\.example\.org\. +`+address+` .* published`, do(t, "dns records"))
	require.Contains(t, do(t, "dns records -json"), `"problem": ""`)
	require.Contains(t, refused(t, "dns set-zone -allow-all -name-server ns.example.org example.org"), "outside of")
	require.Contains(t, refused(t, "dns set-zone -allow-all a_b"), "invalid zone")
	require.Equal(t, 2, run(t, "dns", "set-zone", "example.org").code)
	do(t, "dns delete-zone example.org")
	require.Contains(t, refused(t, "dns delete-zone example.org"), "does not exist")
}

func TestZonesNeedKnownProjects(t *testing.T) {
	newNetworkCloud(t, func(o *compute.Options) { o.Legacy = true })
	for path, body := range map[string]string{"/v1/dns/zones": `{"projects": ["*", "nope"]}`,
		"/compute/v2.1/os-floating-ip-dns": `{"domain_entry": {"scope": "public", "project": "nope"}}`} {
		r := run(t, "api", "-body", saved(t, "body", []byte(body)), "PUT", path+"/example.org")
		require.Contains(t, r.out+r.err, "unknown project")
	}
	require.Equal(t, "[]", do(t, "dns zones -json"))
}
