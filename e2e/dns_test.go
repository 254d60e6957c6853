//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testport"
)

// TestDNSNames names ports and floating IPs with the stock client, and asks the server for them.
func TestDNSNames(t *testing.T) {
	t.Parallel()
	address, conf := testport.Reserve(t), filepath.Join(t.TempDir(), "dns.hcl")
	require.NoError(t, os.WriteFile(conf, []byte("server {\n dns { address = \""+address+"\" }\n}\n"), 0o600))
	a := newDev(t, "-driver", "fake", "-config", conf)
	s := newStock(t, a, "kilonova-admin")
	client := preloadedClient(t, "openstack", s.env)
	do := func(line string) string {
		t.Helper()
		out, err := client(strings.Fields(line)...)
		require.NoError(t, err)
		return strings.TrimSpace(out)
	}
	refused := func(line, why string) {
		t.Helper()
		_, err := client(strings.Fields(line)...)
		require.ErrorContains(t, err, why)
	}
	lookup := func(name string) (all []string) {
		reply, err := dns.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), address)
		require.NoError(t, err)
		for _, r := range reply.Answer {
			all = append(all, r.(*dns.A).A.String())
		}
		return all
	}
	bin, err := binary()
	require.NoError(t, err)
	bash(t, ".", bin+" dns set-zone -allow admin example.org", s.env...)

	do("network create --dns-domain <project_name>.example.org. blue")
	do("subnet create --network blue --subnet-range 10.7.0.0/24 --dns-publish-fixed-ip blue")
	require.Contains(t, do("port create --network blue --fixed-ip ip-address=10.7.0.7 --dns-name db db"),
		"db.admin.example.org.")
	require.Equal(t, []string{"10.7.0.7"}, lookup("db.admin.example.org."))
	do("port set --dns-domain example.org. db")
	require.Equal(t, []string{"10.7.0.7"}, lookup("db.example.org."))
	require.Empty(t, lookup("db.admin.example.org."))
	const create = "floating ip create -f value -c floating_ip_address --dns-name www "
	floating := do(create + "--dns-domain example.org. public")
	require.Equal(t, []string{floating}, lookup("www.example.org."))

	refused("port set --dns-name a_b db", "not a valid DNS name")
	refused("network set --dns-domain example.org blue", "want a final dot")
	refused(create+"public", "must be specified together")
	refused(create+"--dns-domain example.org. --project demo public", "may not use the name")
	bash(t, ".", bin+" dns set-zone -allow-all example.org", s.env...)
	refused(create+"--dns-domain example.org. --project demo public", "another project has it")
	do("floating ip delete " + floating)
	require.Empty(t, lookup("www.example.org."))
}
