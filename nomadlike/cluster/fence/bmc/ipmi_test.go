package bmc

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
)

const ipmiConfig = `name "bmc"
set_working_mc 0x20
startlan 1
addr %s 16623
priv_limit admin
allowed_auths_operator md5
allowed_auths_admin md5
guid 000102030405060708090a0b0c0d0e0f
endlan
chassis_control "sh chassis"
user 2 true "fencer" "secret" operator 10 md5
`

// startIPMISim starts OpenIPMI's simulator. The file power in dir has the state of its chassis.
func startIPMISim(t *testing.T, dir string) (address string) {
	if _, err := exec.LookPath("ipmi_sim"); err != nil {
		testtool.Missing(t, "ipmi_sim of the package openipmi is not installed")
	}
	pid := os.Getpid() // a loopback address of this process alone
	ip := net.IPv4(127, byte(pid>>16)|128, byte(pid>>8), byte(pid)).String()
	for name, text := range map[string]string{
		"lan.conf": fmt.Sprintf(ipmiConfig, ip),
		"commands": "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 1 0x9f 1 1\nmc_enable 0x20\n",
		"chassis": `[ "$1" = set ] || { echo "power:$(cat power)"; exit; }
			echo "$2 $3" >>log; if [ "$2" = shutdown ]; then printf 0; else printf %s "$3"; fi >power`,
		"power": "1",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	cmd := exec.CommandContext(t.Context(), "ipmi_sim", "-n", "-c", "lan.conf", "-f", "commands", "-s", dir)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return ip + ":16623"
}

func TestIPMI(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := IPMI{Address: startIPMISim(t, dir), Username: "fencer", Password: "secret"}
	require.Eventually(t, func() bool { return a.Power(t.Context(), fence.Startup) == nil },
		testwait.Timeout, pollPause)
	for _, action := range operatorActions {
		require.NoError(t, a.Power(t.Context(), action), action)
	}
	log, err := os.ReadFile(filepath.Join(dir, "log"))
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("shutdown 1\npower 1\n", 3), string(log))

	require.NoError(t, a.PowerOff(t.Context()))
	power, err := os.ReadFile(filepath.Join(dir, "power"))
	require.NoError(t, err)
	require.Equal(t, "0", string(power))

	a.Password = "mistaken"
	require.ErrorContains(t, a.PowerOff(t.Context()), "no IPMI 2.0 session")
}

func TestIPMIAddresses(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{"bmc": "bmc 623", "192.0.2.9:700": "192.0.2.9 700",
		"2001:db8::9": "2001:db8::9 623", "[2001:db8::9]": "2001:db8::9 623", "[2001:db8::9]:700": "2001:db8::9 700"} {
		host, port, err := IPMI{Address: address}.hostPort()
		require.NoError(t, err)
		require.Equal(t, want, fmt.Sprint(host, " ", port))
	}
	_, _, err := IPMI{Address: "bmc:ipmi"}.hostPort()
	require.ErrorContains(t, err, `invalid port "ipmi"`)
}
