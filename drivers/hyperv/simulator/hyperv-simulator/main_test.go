package main

import (
	"bufio"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/drivermanager"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

func TestDriverReachesHost(t *testing.T) {
	testtool.Slow(t)
	testtool.Need(t, "qemu-img")
	t.Parallel()
	program := filepath.Join(t.TempDir(), "hyperv-simulator.exe")
	out, err := exec.Command("go", "build", "-o", program, ".").CombinedOutput()
	require.NoError(t, err, string(out))

	host := exec.CommandContext(t.Context(), program, "host", "-name", "HV1", "-switch", "external", "-vcpus", "6")
	stdout, err := host.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, host.Start())
	t.Cleanup(func() { _ = host.Wait() }) // the end of the context kills it
	address, err := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)

	report := drivermanager.Check(t.Context(), drivermanager.CheckConfig{
		Command:  []string{program, "driver", strings.TrimSpace(address)},
		Settings: func(string) (json.RawMessage, error) { return json.RawMessage("{}"), nil },
	})
	require.Empty(t, report.Problems)
	require.EqualValues(t, 6, report.Fingerprint.Inventory.VCPUs)
}
