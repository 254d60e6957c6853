package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

func TestPlacementExplain(t *testing.T) {
	c, _ := newMovers(t, nil)
	propose(t, instances.FlavorCreate, c.core, &instances.FlavorCreateRequest{
		Flavor: instances.Flavor{ID: "3", Name: "wide", VCPUs: 1, MemoryMiB: 128, RootGiB: 40000, Public: true}})
	const explain = "placement explain -flavor wide -image disk "
	missed := func(want, flags string) string { return fails(t, want, strings.Fields(explain+flags)...).out }
	require.Equal(t, "4 of 4 fit: h1 2, h2 2.", do(t, explain+"-count 4"))
	require.Regexp(t, `Weight +CPUWeigher +DiskWeigher +RAMWeigher\nh2 +3.000 +1.000`, do(t, explain+"-verbose"))
	require.Equal(t, "true", do(t, explain+"-count 8 -add-like h1 -add-hosts 2 -t {{.fits}}"))
	missed("2 of 3 fit: h2 2.\n", "-count 3 -without-host h1")
	missed("Instance group none could not be found", "-hint group=none")

	do(t, "host disable h2")
	missed("2 of 3 fit: h1 2.\nNearest miss: h1 fails one filter: needs 40000 GB of disk, 19999 GB of disk free.\n"+
		"Each of these makes all fit:\n  enable h2\n  add one host like h1\n", "-count 3")
	require.Contains(t, missed("The quota allows 9.", "-count 10"), "raise the quota of instances to 11 and add 4 hosts")
	for _, wrong := range []string{"-count 0", "-add-hosts 2", "-volume big", "-hint x", "-flavor=", "name"} {
		require.Equal(t, ExitUsage, run(t, strings.Fields(explain+wrong)...).code, wrong)
	}

	c.becomeMember()
	require.NotRegexp(t, "h[12]", missed("2 of 3 fit.\n", "-count 3 -verbose")+missed(`"placed": 2`, "-count 3 -json"))
	fails(t, "Policy", "placement", "capacity")
	fails(t, "Policy", "placement", "failover")
}

func TestPlacementExplainShowsFailedBuilds(t *testing.T) {
	c, _ := newMovers(t, nil)
	c.core.Write(func(tx *state.Txn) { instances.SetFailedBuilds(tx, instances.HostByName(tx, "h2").ID, 1) })
	require.Regexp(t, `Weight +BuildFailureWeigher .*\nh1 .*\nh2 +-999997.000 +-1000000.000 `,
		do(t, "placement explain -flavor 1 -image disk -verbose"))
}

func TestPlacementExplainCountsAddresses(t *testing.T) {
	newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 -pool 10.1.0.10-10.1.0.14 small")
	r := fails(t, "The next one is refused", strings.Fields("placement explain -flavor 1 -image disk -count 6")...)
	require.Regexp(t, `^[345] of 6 fit`, r.out)
}

func TestPlacementCapacityAndFailover(t *testing.T) {
	newMovers(t, nil)
	require.Regexp(t, `m1.tiny +nova +7999 +VCPU\nm1.small +nova +3999 +VCPU`, do(t, "placement capacity -zone nova"))
	require.Regexp(t, `m1.tiny +nova +9 +quota`, do(t, "placement capacity -project admin"))
	require.Contains(t, do(t, "placement capacity -json"), `"count": 7999`)
	require.Contains(t, refused(t, "placement capacity -zone none"), "No host is in")
	require.Contains(t, refused(t, "placement capacity -project none"), "0 projects")

	require.Regexp(t, `\nh1 +1 +0 +0 +0 +1 +1 +0\nh2 +0 `, do(t, "placement failover"))
	fails(t, "no host is left", "placement", "failover", "-by", "zone")
	do(t, "host disable h2")
	require.Regexp(t, `one +no_room +ComputeFilter +h2: host is disabled`, fails(t, "", "placement", "failover").out)
	fails(t, `"survives": false`, "placement", "failover", "-json")
	require.Equal(t, ExitUsage, run(t, "placement", "failover", "-by", "rack").code)
}
