package command

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
)

// notesOf runs a command that must succeed, and returns stderr.
func notesOf(t *testing.T, line string) string {
	t.Helper()
	r := run(t, strings.Fields(line)...)
	require.Zero(t, r.code, r.err)
	return r.err
}

func sendBody(t *testing.T, request, body string) {
	t.Helper()
	do(t, "api -body "+saved(t, "body", []byte(body))+" "+request)
}

const oneSlot = `{"groups": [{"name": "g", "flavor": "1", "image": "disk", "networks": [{"name": "web"}]}]}`

func TestDeletionPrintsUses(t *testing.T) {
	newVPNCloud(t)
	do(t, "vpn create me")
	sendBody(t, "PUT /v1/jobs/shop", oneSlot)
	const uses = " is used by:\n  instance: kilonova-vpn\n  job-version: shop/1\nDeleted: "
	require.Contains(t, notesOf(t, "image delete disk"), uses)
	require.Contains(t, notesOf(t, "flavor delete 1"), uses)
	require.Contains(t, refused(t, "security-group delete kilonova-vpn"), "\n  vpn: ")
	require.Contains(t, refused(t, "router delete main"), "\n  network: web\n")
	floating := "/network/v2.0/floatingips/" + do(t, "floating-ip list -t {{range.}}{{.id}}{{end}}")
	listed := do(t, "api GET "+floating+"/port_forwardings")
	forwarding := regexp.MustCompile(`"id": *"([^"]+)"`).FindStringSubmatch(listed)
	do(t, "api DELETE "+floating+"/port_forwardings/"+forwarding[1])
	require.Contains(t, do(t, "vpn status"), "its floating IP, port or port forwarding was deleted")
	require.Contains(t, notesOf(t, "instance delete kilonova-vpn"), "\n  vpn: ")
}

func TestPurgeKeepsWhatAnotherProjectUses(t *testing.T) {
	testtool.Slow(t)
	c := newNetworkCloud(t)
	c.switchProject("shop")
	image := c.upload("base")
	do(t, "instance run -flavor 1 -image base own")
	require.Contains(t, refused(t, "project delete -purge shop"), "logged in to this project")
	t.Setenv("OS_PROJECT_NAME", "admin")
	other := do(t, "instance run -flavor 1 -image base -t {{.id}} other")
	require.Equal(t, ExitUsage, run(t, "project", "delete", "-purge", "-force", "shop").code)
	require.Contains(t, refused(t, "project delete -purge shpo"), "no project")
	require.Regexp(t, "image "+image+" in .*: instance "+other, refused(t, "project delete -purge shop"))
	require.Equal(t, "image", do(t, "project resources -t {{range.groups}}{{.kind}}{{end}} shop"))
	do(t, "instance delete other")
	do(t, "project delete -purge shop")
	require.NotContains(t, do(t, "image list"), "base")
}

func TestPurgeRefusesARouterOfOthersNetworks(t *testing.T) {
	c := newNetworkCloud(t)
	do(t, "network create -cidr 10.1.0.0/24 web")
	subnet := slices.Collect(networks.Subnets(c.core.Stale()))[0]
	project := do(t, "project create -t {{.id}} shop")
	sendBody(t, "POST /network/v2.0/routers", `{"router": {"project_id": "`+project+`"}}`)
	router := string(slices.Collect(networks.Routers(c.core.Stale()))[0].ID)
	sendBody(t, "PUT /network/v2.0/routers/"+router+"/add_router_interface", fmt.Sprintf(`{"subnet_id": %q}`, subnet.ID))
	require.Contains(t, refused(t, "project delete -purge shop"), "network "+string(subnet.NetworkID)+" of project")
	do(t, "router delete "+router)
	do(t, "project delete -purge shop")
}

func TestPurgeRefusesWhatAnotherProjectsJobNames(t *testing.T) {
	c := newNetworkCloud(t)
	c.switchProject("shop")
	network := do(t, "network create -cidr 10.1.0.0/24 -t {{.id}} web")
	group := do(t, "security-group create -t {{.id}} open")
	t.Setenv("OS_PROJECT_NAME", "admin")
	for kind, id := range map[string]string{"network": network, "security_group": group} {
		sendBody(t, "POST /network/v2.0/rbac-policies", fmt.Sprintf(`{"rbac_policy": {"object_type": %q,
			"object_id": %q, "action": "access_as_shared", "target_tenant": "*"}}`, kind, id))
	}
	sendBody(t, "PUT /v1/jobs/other", strings.Replace(oneSlot, `"web"`, `"web", "security_groups": ["open"]`, 1))
	require.Contains(t, refused(t, "project delete -purge shop"), network+": job-version other/1")
	do(t, "network delete "+network)
	require.Contains(t, refused(t, "project delete -purge shop"), group+": job-version other/1")
	do(t, "security-group delete "+group)
	do(t, "project delete -purge shop")
}

func TestKeyPairOfADeletedUser(t *testing.T) {
	c := newNetworkCloud(t)
	const user = "0123456789abcdef0123456789abcdef"
	_, err := instances.KeypairCreate.Propose(t.Context(), c.core,
		&instances.KeypairCreateRequest{Keypair: instances.Keypair{UserID: user, Name: "left"}})
	require.NoError(t, err)
	require.Contains(t, do(t, "user resources "+user), "left")
	do(t, "api -microversion 2.10 DELETE /compute/v2.1/os-keypairs/left?user_id="+user)
	require.Nil(t, instances.GetKeypair(c.core.Stale(), user, "left"))
}

func TestProjectDeleteRefusesObjects(t *testing.T) {
	t.Parallel()
	has := func(kind string) api.Inventory {
		return api.Inventory{Groups: []api.ResourceGroup{{Region: "west", Kind: kind}}}
	}
	require.NoError(t, checkNoData(has("bucket")))
	require.ErrorContains(t, checkNoData(has("object")), "has objects in region west")
}

func TestProjectDeleteNeedsEveryRegion(t *testing.T) {
	east, west, stopEast := newRegions(t)
	joinRegions(t, east, west)
	do(t, "project create shop")
	do(t, "region promote -region west")
	stopEast()
	t.Setenv("OS_AUTH_URL", west.url+"/identity/v3")
	for _, flag := range []string{"", "-keep-resources", "-purge"} {
		require.Contains(t, refused(t, "project delete shop "+flag), "cannot check region east: it does not answer")
	}
	require.Equal(t, "true", do(t, "project status -t {{.enabled}} shop"))
	require.Contains(t, notesOf(t, "project delete -purge -skip-unreachable shop"), "region east is left out")
}

func TestAdministratorStopsAnotherProjectsJob(t *testing.T) {
	testtool.Slow(t)
	for _, before := range []string{"project enable shop", "project disable shop", "user delete alice",
		"role revoke -project shop member alice"} {
		t.Run(before, func(t *testing.T) { stopAnotherProjectsJob(t, before) })
	}
}

func stopAnotherProjectsJob(t *testing.T, before string) {
	c := newJobCloud(t)
	do(t, "project create shop")
	r := runWith(t, t.Context(), "secret", "user", "create", "-project", "shop", "-password-stdin", "alice")
	require.Zero(t, r.code, r.err)
	t.Run("as the member", func(t *testing.T) {
		t.Setenv("OS_USERNAME", "alice")
		t.Setenv("OS_PROJECT_NAME", "shop")
		do(t, "network create -cidr 10.2.0.0/24 web")
		sendBody(t, "PUT /v1/jobs/web", oneSlot)
	})
	require.Eventually(t, func() bool { return len(slices.Collect(instances.AllInstances(c.core.Stale()))) == 1 },
		time.Minute, 10*time.Millisecond)
	do(t, "role grant -project shop reader alice")
	do(t, before)
	require.Contains(t, refused(t, "job status web"), "has no job")
	require.Contains(t, do(t, "job status -project shop web"), "web-g-0")
	do(t, "job history -project shop web")
	do(t, "job stop -purge -project shop web")
	require.Equal(t, "[]", do(t, "job list -all-projects -json"))
	require.Equal(t, "[]", do(t, "instance list -all-projects -json"))
}

func TestAdministratorLiftsProtection(t *testing.T) {
	c := newNetworkCloud(t)
	c.switchProject("shop")
	id := do(t, "instance run -flavor 1 -image disk -t {{.id}} web")
	protect := func() {
		propose(t, commands.LifecycleSet, c.core, &instances.LifecycleRequest{ID: structs.InstanceID(id),
			Set: instances.NoDelete | instances.NoStop})
	}
	protect()
	t.Setenv("OS_PROJECT_NAME", "admin")
	for _, verb := range []string{"stop", "delete", "rebuild -image disk"} {
		require.Contains(t, refused(t, "instance "+verb+" "+id), "protected instance")
	}
	do(t, "instance unprotect "+id)
	do(t, "instance rebuild -image disk "+id)
	protect()
	do(t, "project disable shop")
	do(t, "instance stop "+id)
	do(t, "project delete -keep-resources shop")
	do(t, "instance delete "+id)
}

func TestOwnNamesWinOverSharedOnes(t *testing.T) {
	c := newNetworkCloud(t)
	for kind, create := range map[string]string{"network": "network create -cidr 10.1.0.0/24",
		"security_group": "security-group create"} {
		sendBody(t, "POST /network/v2.0/rbac-policies", fmt.Sprintf(`{"rbac_policy": {"object_type": %q,
			"object_id": %q, "action": "access_as_shared", "target_tenant": "shop"}}`, kind,
			do(t, create+" -t {{.id}} web")))
	}
	c.switchProject("shop")
	do(t, "network create -cidr 10.2.0.0/24 web")
	group := do(t, "security-group create -t {{.id}} web")
	do(t, "instance run -flavor 1 -image disk -network web -security-group web one")
	require.Contains(t, do(t, "instance status one"), "10.2.0.")
	require.Contains(t, do(t, "api GET /network/v2.0/ports"), group)
	sendBody(t, "PUT /v1/jobs/shop", oneSlot)
}
