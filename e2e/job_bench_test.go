//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const benchJob = `job "bench-file" {
  group "web" {
    count     = 2
    flavor    = "m1.tiny"
    image     = "kilonova-guest"
    user_data = "#!/bin/sh\n# %d\n"
    command   = "httpd -f -p 8080 -h /srv"
    file "/srv/index.html" { content = "%d" }
    network "private" {}
    check "http" { port = 8080 }
    update { min_healthy_time = "0s" }
  }
}`

// BenchmarkFileChange reports the time of a change of a file on two slots against that of their rebuild. It uses the
// cloud of `make dev`.
func BenchmarkFileChange(b *testing.B) {
	if os.Getenv("OS_CLOUD") == "" {
		b.Skip("needs the variables that `make dev` prints")
	}
	bin, err := binary()
	require.NoError(b, err)
	job := func(file string, args ...string) float64 {
		cmd, began := exec.Command(bin, append([]string{"job"}, args...)...), time.Now()
		cmd.Stdin = strings.NewReader(file)
		out, err := cmd.CombinedOutput()
		require.NoError(b, err, "%s", out)
		return time.Since(began).Seconds()
	}
	defer job("", "stop", "-purge", "bench-file")
	job(fmt.Sprintf(benchJob, 0, 0), "run", "-")
	var change, rebuild float64
	for n := 0; b.Loop(); n++ {
		change += job(fmt.Sprintf(benchJob, n, n+1), "run", "-")
		rebuild += job(fmt.Sprintf(benchJob, n+1, n+1), "run", "-")
	}
	b.ReportMetric(change/float64(b.N), "s/change")
	b.ReportMetric(change/rebuild, "change/rebuild")
}
