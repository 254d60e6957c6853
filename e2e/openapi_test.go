//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/identity/v3/projects"
	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	sdk "github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/internal/openapitest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// describedCloud is a development agent. A checker sees all that its client exchanges.
type describedCloud struct {
	*agent
	checker *openapitest.Checker
	client  *api.Client
	admin   *sdk.Connection
	image   string
}

func newDescribedCloud(t *testing.T, args ...string) *describedCloud {
	d := &describedCloud{agent: newDev(t, append([]string{"-driver", "fake"}, args...)...)}
	anonymous, err := api.New(api.Config{Address: d.url()})
	require.NoError(t, err)
	document, err := anonymous.OpenAPI(t.Context())
	require.NoError(t, err)
	d.checker = openapitest.New(t, document)
	l, err := sdk.NewLogin(gophercloud.AuthOptions{Username: "admin", Password: "kilonova", DomainName: "Default",
		TenantName: "admin"}, sdk.Options{Address: d.url(), WrapTransport: d.checker.Transport})
	require.NoError(t, err)
	d.admin, err = l.Connect(t.Context())
	require.NoError(t, err)
	d.client = d.admin.API
	client, err := d.admin.Image(t.Context())
	require.NoError(t, err)
	image, err := images.Create(t.Context(), client, images.CreateOpts{Name: "uploaded", DiskFormat: "raw",
		ContainerFormat: "bare"}).Extract()
	require.NoError(t, err)
	d.image = image.ID
	disk := bytes.Repeat([]byte{0, 1}, 1<<19)
	require.NoError(t, d.client.UploadImage(t.Context(), d.image, "disk.raw", bytes.NewReader(disk), int64(len(disk))))
	return d
}

// A stock generator makes a client from the served document, with which the example of the manual runs a job.
func TestGeneratedClientRunsAJob(t *testing.T) {
	t.Parallel()
	testtool.Need(t, "npm")
	d, dir := newDescribedCloud(t), t.TempDir()
	for _, name := range []string{"package.json", "package-lock.json", "tsconfig.json", "run-job.ts"} {
		text, err := os.ReadFile(filepath.Join("..", "examples", "openapi", name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "npm ci --ignore-scripts --no-audit --no-fund && npm start")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "KILONOVA_ADDR="+d.url(), "OS_TOKEN="+d.admin.Provider.Token())
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "shop is available\nshop-web-0 available")
}

func TestAnswersOfAgentsMatchOpenAPI(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "backup.hcl")
	require.NoError(t, os.WriteFile(config, []byte("server {\n backup { local = true }\n}"), 0o600))
	d := newDescribedCloud(t, "-regions", "2", "-config", config)
	regions, err := d.client.Regions(t.Context())
	require.NoError(t, err)
	own := slices.IndexFunc(regions, func(r api.Region) bool { return r.Local })
	here, there := regions[own], regions[1-own]

	d.backUpCloud()
	d.deployCanary()
	d.rollOut(here, there)
	d.openImport()
	d.goBack(there)
	require.NoError(t, second(d.client.In(there.Name).PromoteRegion(t.Context())))
	d.joinNewClusters()
	d.until("the restore of the cloud", func(ctx context.Context) error {
		request := api.CloudRestoreRequest{Replace: true}
		return second(d.client.RestoreCloud(ctx, request, api.RestoreOptions{Force: true}))
	})
	d.until("the return to a kept state", func(ctx context.Context) error {
		kept, err := d.client.KeptStates(ctx)
		if err != nil {
			return err
		}
		return second(d.client.RestoreKeptState(ctx, kept[0].ID, api.RestoreOptions{Force: true}))
	})
	for _, id := range openapitest.NeedAgents {
		require.NotContains(t, d.checker.WithoutSuccess(), id)
	}
}

func (d *describedCloud) until(what string, try func(context.Context) error) {
	d.t.Helper()
	eventually(d.t, 2*time.Minute, what, func() error { return try(d.t.Context()) })
}

func (d *describedCloud) backUpCloud() {
	t, ctx := d.t, d.t.Context()
	policy := api.BackupPolicySpec{Cron: "@yearly", Keep: api.BackupKeep{Last: 1}, AllProjects: true}
	d.until("the policy", func(ctx context.Context) error {
		return second(d.client.SetBackupPolicy(ctx, "all", policy))
	})
	require.NoError(t, second(d.client.RunBackupPolicy(ctx, "all")))
	d.until("the backup", func(ctx context.Context) error {
		p, err := d.client.BackupPolicy(ctx, "all")
		if err == nil && p.Pending+p.Overdue > 0 {
			return fmt.Errorf("%+v", p)
		}
		return err
	})
	require.NoError(t, d.client.DeleteBackupPolicy(ctx, "all"))
}

func (d *describedCloud) jobSpec(name string) *api.JobSpec {
	return &api.JobSpec{Name: name, Groups: []api.GroupSpec{{Name: "web", Count: new(2), Flavor: "m1.tiny",
		Image: d.image, Update: &api.UpdateSpec{Canary: 1, MinHealthyTime: "1s"}}}}
}

func (d *describedCloud) deployCanary() {
	t, spec := d.t, d.jobSpec("shop")
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	settle := func(changed api.Job, err error) error {
		require.NoError(t, err)
		return second(d.client.WaitJob(ctx, changed))
	}
	require.NoError(t, settle(d.client.RunJob(ctx, spec)))
	spec.Groups[0].UserData = "second"
	require.ErrorIs(t, settle(d.client.RunJob(ctx, spec)), api.ErrWaiting)
	require.ErrorIs(t, settle(d.client.OrderDeployment(ctx, "shop", api.Pause)), api.ErrWaiting)
	require.ErrorIs(t, settle(d.client.OrderDeployment(ctx, "shop", api.Resume)), api.ErrWaiting)
	require.NoError(t, settle(d.client.OrderDeployment(ctx, "shop", api.Promote)))
}

func (d *describedCloud) rollOut(here, there api.Region) {
	t, ctx := d.t, d.t.Context()
	require.NoError(t, d.client.SetRegionURL(ctx, there.Name, there.URL))
	job := *d.jobSpec("wide")
	require.NoError(t, second(d.client.RunRollout(ctx, &api.RolloutSpec{Name: job.Name,
		Regions: []api.RegionSpec{{Name: here.Name, Job: job}, {Name: there.Name, Job: job}}})))
	d.until("the rollout", func(ctx context.Context) error {
		r, err := d.client.Rollout(ctx, job.Name)
		if err == nil && r.Status != "successful" {
			return fmt.Errorf("%+v", r)
		}
		return err
	})
	require.NoError(t, second(d.client.In(there.Name).CopyImage(ctx, d.image, here.Name)))
	spec := sdk.InstanceSpec{Name: "far", Flavor: "m1.tiny", Image: "uploaded"}
	require.NoError(t, second(d.admin.In(there.Name).RunInstance(ctx, spec)))
}

func (d *describedCloud) openImport() {
	t, ctx := d.t, d.t.Context()
	begun, err := d.client.BeginImport(ctx, api.ImportRequest{Name: "imported", FlavorID: "1",
		Manifest: []byte(`{"disks": [{"size": 4096}]}`)})
	require.NoError(t, err)
	var open api.Import
	d.until("the import", func(ctx context.Context) error {
		open, err = d.client.Import(ctx, begun.ID, "")
		return cmp.Or(err, d.client.WriteChunk(ctx, begun.ID, open.Session, 0, 0, []byte("data")))
	})
	require.NoError(t, second(d.client.ImportChunks(ctx, open.ID, open.Session, 0, 0)))
	require.NoError(t, d.client.FinishImport(ctx, open.ID, api.ImportEnd{Session: open.Session}))
}

// goBack restores a state that lacks an instance and a project, which leaves an orphan and a held region.
func (d *describedCloud) goBack(there api.Region) {
	const passphrase = "the passphrase of the snapshot"
	t, ctx := d.t, d.t.Context()
	saved, err := d.client.SaveSnapshot(ctx, passphrase)
	require.NoError(t, err)
	late, err := d.admin.RunInstance(ctx, sdk.InstanceSpec{Name: "late", Flavor: "m1.tiny", Image: d.image})
	require.NoError(t, err)
	identity, err := d.admin.In(there.Name).Identity(ctx) // so that region has the project
	require.NoError(t, err)
	require.NoError(t, projects.Create(ctx, identity, projects.CreateOpts{Name: "late"}).Err)
	require.NoError(t, second(d.client.RestoreSnapshot(ctx, saved, passphrase, true)))
	d.until("the adoption", func(ctx context.Context) error {
		return cmp.Or(second(d.client.Orphans(ctx)), d.client.AdoptOrphan(ctx, late.Host, late.ID, api.Adoption{}))
	})
	d.until("the hold", func(ctx context.Context) error { return second(d.client.In(there.Name).FollowAuthority(ctx)) })
}

// joinNewClusters uses the routes that take the secret of a server in place of a token.
func (d *describedCloud) joinNewClusters() {
	t, ctx := d.t, d.t.Context()
	f := &fleet{t: t, net: nextNet()}
	start := func(region, ip string) (*api.Client, func(file string) string) {
		role := fmt.Sprintf("region = %q\nserver {\n enabled = true\n bootstrap_expect = 1\n}", region)
		a := f.config(region, f.net+ip, role)
		a.start()
		awaitOutput(a, "this server leads")
		client, err := sdk.Anonymous(ctx, sdk.Options{Address: a.url(), WrapTransport: d.checker.Transport})
		require.NoError(t, err)
		d.until("the health", client.Health)
		return client, func(file string) string {
			secret, err := os.ReadFile(filepath.Join(a.dir, file))
			require.NoError(t, err)
			return strings.TrimSpace(string(secret))
		}
	}
	alone, secret := start("alone", ".1")
	require.NoError(t, second(alone.Bootstrap(ctx, api.BootstrapRequest{Secret: secret("bootstrap-secret")})))
	require.NoError(t, second(alone.ResetPassword(ctx, api.PasswordReset{Secret: secret("reset-secret")})))

	north, secret := start("north", ".2")
	d.until("the join", func(ctx context.Context) error {
		token, err := d.client.CreateRegionToken(ctx, api.RegionTokenRequest{Region: "north"})
		if err != nil {
			return err
		}
		return second(north.JoinRegions(ctx, api.RegionJoinRequest{Secret: secret("bootstrap-secret"),
			Token: token.Token, URL: north.Address()}))
	})
}
