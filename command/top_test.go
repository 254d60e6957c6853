package command

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
)

func TestTop(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 web")
	do(t, "instance run -flavor 1 -image disk one")
	silent := run(t, "instance", "top")
	require.Regexp(t, `one +- of 1 +- of `, silent.out)
	require.Contains(t, silent.err, "Warning: host h1 does not answer")

	c.core.HostCalls.Usage = func(_ context.Context, q *usage.Query) (*usage.Report, error) {
		sample := &usage.Sample{Use: usage.Point{0.5, 1 << 20, 1, 2, 3, 4, 5, 6}, CPUs: 8}
		report := &usage.Report{Host: sample, Guests: map[structs.InstanceID]*usage.Sample{}}
		for _, id := range q.Instances {
			report.Guests[id] = sample
		}
		return report, nil
	}
	require.Regexp(t, `one +0.50 of 1 +1.0 MiB of .* 1 B +2 B +7 +5 B +6 B`, do(t, "instance top -host h1 -sort iops"))
	require.Contains(t, do(t, "instance top -project admin"), "one")
	require.Contains(t, refused(t, "instance top -project nope"), "no project")
	require.Regexp(t, `h1 +0.50 of 8`, do(t, "host top"))
	require.Contains(t, do(t, "instance top -json"), `"cpus_used": 0.5`)
	require.Contains(t, refused(t, "instance top -host h9"), "could not be found")
	require.Contains(t, refused(t, "instance top -job shop"), "shop")
	require.Equal(t, 2, run(t, "host", "top", "-sort", "size").code)
	require.Equal(t, 2, run(t, "host", "top", "-limit", "-1").code)
	require.Equal(t, 2, run(t, "instance", "top", "-job", "shop", "-all-projects").code)
}
