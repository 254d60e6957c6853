package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"uuid"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/identity/bootstrap"
)

// devPassword is the password of a development agent's users while it listens on loopback only.
const devPassword = "kilonova"

// devPasswordFile, in the data directory, has the password that replaces devPassword.
const devPasswordFile = "dev-password"

// guestImageName is the name of the image that a development agent imports.
const guestImageName = "kilonova-guest"

// chooseDevPassword sets the password of a development agent's users, before anything listens.
func (a *agent) chooseDevPassword() error {
	c := a.config
	if !c.Dev {
		return nil
	}
	if a.first != nil { // the regions share their users
		a.password = a.first.password
		return nil
	}
	file := filepath.Join(c.DataDir, devPasswordFile)
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	a.password = strings.TrimSpace(string(text))
	if a.password != "" {
		return nil
	}
	if !c.ExposesAPI() {
		a.password = devPassword
		return nil
	}
	if _, err := os.Stat(filepath.Join(c.DataDir, "server", "raft")); err == nil {
		return fmt.Errorf("cannot listen on %s, because the users of this cloud have the password that the manual "+
			"names: start it on loopback, give demo and admin one new password with `kilonova user password USER`, "+
			"and write that password to %s", c.HTTP.Bind, file)
	}
	a.password = rand.Text()
	return secretfile.Install(file, []byte(a.password+"\n"))
}

// startDev creates users, flavors and an image in a new development cluster, and prints how to use
// it. In a cluster that has them, it adds only missing networks.
func (a *agent) startDev(ctx context.Context) error {
	r, err := a.server.Read(ctx)
	// A large log takes long to replay.
	for at := uint64(0); err != nil && ctx.Err() == nil && a.server.Stale().Index() > at; {
		at = a.server.Stale().Index()
		r, err = a.server.Read(ctx)
	}
	if err != nil {
		return err
	}
	running := ctx
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := a.fillDev(ctx, r); err != nil {
		return fmt.Errorf("cannot fill the development cluster: %w", err)
	}
	// Before the networks, so that a start that fails leaves no routers on the machine.
	if a.client != nil {
		if err := a.waitForHosts(running); err != nil {
			return err
		}
	}
	ctx, cancel = context.WithTimeout(running, 30*time.Second)
	defer cancel()
	// An operator may have lowered a quota, for example, so the agent also starts without them.
	if err := a.fillNetworks(ctx); err != nil {
		a.ui.Warn("Cannot create the networks of the development cluster: " + err.Error())
	}
	others, err := a.startDevRegions(running)
	if err != nil {
		return err
	}
	ca, err := a.devCA()
	if err != nil {
		return err
	}
	var names []string
	for _, c := range a.config.DevRegions {
		names = append(names, c.Region)
	}
	clouds, err := writeClouds(a.config.DataDir, a.httpURL()+"/identity/v3", a.config.Region, ca, "ca.pem",
		[]credential{{AdminCloud, "admin", a.password, "admin"}, {"kilonova-demo", "demo", a.password, "demo"}},
		names...)
	if err != nil {
		return err
	}
	a.sayReady(clouds, others, a.hasImage(guestImageName))
	return nil
}

func (a *agent) hasImage(name string) bool {
	for img := range images.Images(a.server.Stale()) {
		if img.Name == name && img.Status == images.ImageActive {
			return true
		}
	}
	return false
}

func (a *agent) sayReady(clouds, regions string, hasGuest bool) {
	steps := FirstInstance()
	if hasGuest {
		steps = "  " + Program() + " instance run -flavor m1.tiny -image " + guestImageName + " hello\n"
	}
	a.ui.Output(fmt.Sprintf(`Kilonova is ready: %s, driver %s, data in %s

  export OS_CLIENT_CONFIG_FILE=%s OS_CLOUD=%s
%s
%sCtrl-C stops the agent; guests of a hypervisor keep running. To continue with this cloud:

  %s

Without -data-dir, the next development agent is a new cloud and disconnects the guests of this one.`,
		a.httpURL(), a.config.Client.Drivers[0], a.config.DataDir, shellescape.Quote(clouds), AdminCloud, steps,
		regions+a.dashboardBanner(), a.repeatCommand(os.Args[1:], os.Getenv)))
}

// repeatCommand returns the command that starts this agent again with its data. args are those of
// the program.
func (a *agent) repeatCommand(args []string, getenv func(string) string) string {
	var dataDir []string
	if a.config.TempDataDir {
		dataDir = []string{"-data-dir", a.config.DataDir}
	}
	if text := getenv("KILONOVA_MAKE_DEV"); text != "" { // scripts/dev sets it to "ARGS=" and its arguments
		own := strings.TrimSpace(strings.TrimPrefix(text, "ARGS=") + " " + shellescape.QuoteCommand(dataDir))
		return "make dev ARGS=" + shellescape.Quote(own)
	}
	command := Program() + " " + shellescape.QuoteCommand(slices.Concat(args, dataDir))
	if getenv("SUDO_UID") != "" {
		return "sudo " + command
	}
	return command
}

func (a *agent) fillDev(ctx context.Context, r state.Reader) error {
	if a.first != nil {
		admin, err := a.joinDev(ctx)
		if err != nil || settings.GetClusterSettings(r).Bootstrapped {
			return err
		}
		return a.fillRegion(ctx, admin)
	}
	if settings.GetClusterSettings(r).Bootstrapped {
		return nil
	}
	now := structs.TimeOf(time.Now())
	who, err := bootstrap.Request(bootstrap.Options{AdminPassword: a.password, DemoPassword: a.password,
		BcryptCost: 8, Now: now})
	if err != nil {
		return err
	}
	if err := a.fillRegion(ctx, who.Users[0].DefaultProjectID); err != nil {
		return err
	}
	// This comes last, because it marks the cluster as filled: if the agent is killed before, the
	// next one starts again.
	_, err = identities.IdentityUpsert.Propose(ctx, a.server, who)
	return err
}

func (a *agent) fillRegion(ctx context.Context, admin structs.ProjectID) error {
	now := structs.TimeOf(time.Now())
	for _, f := range Flavors {
		f.RxTxFactor, f.Public, f.CreatedAt = 1, true, now
		if _, err := instances.FlavorCreate.Propose(ctx, a.server, &instances.FlavorCreateRequest{
			Flavor: f}); err != nil && !structs.IsKind(err, structs.KindConflict) {
			return err
		}
	}
	direct := &volumes.TypeRequest{ID: structs.VolumeTypeID(nomadlike.NewUUID()), Changes: volumes.DirectType(),
		Now: now}
	if _, err := volumes.TypeCreate.Propose(ctx, a.server, direct); err != nil &&
		!structs.IsKind(err, structs.KindConflict) {
		return err
	}
	// The administrator's project has no quota. The project demo has the default one, to try quotas
	// out.
	if _, err := instances.QuotaSet.Propose(ctx, a.server, &instances.QuotaSetRequest{
		Quota: instances.Quota{ProjectID: admin, Limits: settings.UnlimitedQuota()}}); err != nil {
		return err
	}
	limits := networks.DefaultQuotas()
	for name := range limits {
		limits[name] = -1
	}
	if _, err := networks.QuotaSet.Propose(ctx, a.server, &networks.QuotaSetRequest{ProjectID: admin, Limits: limits,
		Force: true}); err != nil {
		return err
	}
	return a.importGuest(ctx, admin, now)
}

// guestImage returns the path of the guest image that `make guest-image` builds: from the
// environment, in the build folder of the working directory, or next to the program. It
// returns "" if there is none.
func guestImage() string {
	paths := []string{os.Getenv("KILONOVA_GUEST_IMAGE"), filepath.Join("build", "guest-image", "disk.qcow2")}
	if self, err := os.Executable(); err == nil {
		paths = append(paths, filepath.Join(filepath.Dir(self), "..", "build", "guest-image", "disk.qcow2"))
	}
	paths = append(paths, "/usr/share/kilonova/guest.qcow2")
	for _, p := range paths {
		if st, err := os.Stat(p); p != "" && err == nil && st.Mode().IsRegular() {
			return p
		}
	}
	return ""
}

// importGuest uploads the guest image. Without one, the fake driver gets a sector of zeros, because
// it boots anything.
func (a *agent) importGuest(ctx context.Context, owner structs.ProjectID, now structs.Time) error {
	img := images.Image{ID: structs.ImageID(uuid.NewV4().String()), Name: guestImageName, ProjectID: owner,
		Visibility: "public", Status: images.ImageActive,
		DiskFormat: "qcow2", ContainerFormat: "bare", CreatedAt: now, UpdatedAt: now,
		Properties: map[string]string{"os_admin_user": "root"}}
	if a.first != nil { // as a copy would
		for original := range images.Images(a.first.server.Stale()) {
			if original.Name == guestImageName {
				img.ID = original.ID
			}
		}
	}
	w, err := a.server.Blobs().Create(ctx)
	if err != nil {
		return err
	}
	defer w.Abort()
	if path := guestImage(); path == "" {
		if a.config.Client.Drivers[0] != "fake" {
			return nil // sayReady names a distribution's image
		}
		img.DiskFormat, img.VirtualSize = "raw", 512
		_, err = w.Write(make([]byte, 512))
	} else {
		err = copyFile(w, path)
	}
	if err != nil {
		return err
	}
	sums, err := w.Commit()
	if err != nil {
		return err
	}
	if img.Servers, err = a.server.Blobs().Spread(ctx, sums.SHA512); err != nil {
		return err
	}
	img.Size, img.SHA512, img.MD5 = sums.Size, sums.SHA512, sums.MD5
	_, err = images.ImageUpsert.Propose(ctx, a.server, &images.ImageUpsertRequest{Image: img, Create: true})
	return err
}

func copyFile(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}
