package firewall

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWindowsFirewall(t *testing.T) {
	t.Parallel()
	needs := Needs{Ports: []Port{{"", "tcp", 4747, 4747}}}
	add := []string{"netsh advfirewall firewall add rule name=Kilonova dir=in action=allow protocol=tcp localport=4747"}
	const allow = "v2.30|Action=Allow|Active=TRUE|Dir=In|"
	for rule, want := range map[string][]string{
		allow + "Protocol=6|LPort=4747|Name=Kilonova|":                  nil,
		allow + "Protocol=6|LPort=80|LPort2_10=4700-4800|":              nil,
		allow + `Protocol=6|LPort=4747|App=C:\bin\Kilonova.exe|`:        nil,
		allow + `Protocol=6|LPort=4747|App=C:\bin\other.exe|`:           add,
		allow + "Protocol=17|LPort=4747|":                               add,
		allow + "Protocol=6|LPort=RPC|RPort=4747|":                      add,
		"v2.30|Action=Allow|Active=FALSE|Dir=In|Protocol=6|LPort=4747|": add,
		"v2.30|Action=Block|Active=TRUE|Dir=In|Protocol=6|LPort=4747|":  add,
		"v2.30|Action=Allow|Active=TRUE|Dir=Out|Protocol=6|LPort=4747|": add,
		"": add,
	} {
		require.Equal(t, want, netsh([]string{rule}, needs), rule)
	}
}
