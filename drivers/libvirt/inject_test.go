//go:build linux

package libvirt

import (
	"flag"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

var withGuestfs = flag.Bool("guestfs", false, "run the tests that start the virtual machine of libguestfs")

func TestInjectionSettings(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		`{"inject_key": true}`:                              "need inject_partition",
		`{"inject_password": true, "inject_partition": -2}`: "need inject_partition",
		`{"inject_partition": -3}`:                          "invalid inject_partition -3",
		`{"inject_partition": 1, "virt_type": "lxc"}`:       "does not apply",
	} {
		_, err := ParseConfig(&driver.Configuration{Settings: []byte(settings)})
		require.ErrorContains(t, err, want)
	}
	spec := &driver.InstanceSpec{Image: &driver.Image{}, AdminPassword: "s3cret", PublicKeys: []string{"key"}}
	require.Nil(t, (&InjectConfig{InjectPartition: new(-1)}).injectionOf(spec), "credentials need their settings")
	spec.Files = []driver.File{{Path: "/a"}}
	require.Nil(t, (&InjectConfig{}).injectionOf(spec), "injection is off by default")

	both := &InjectConfig{InjectPartition: new(-1), InjectByAgent: true}
	require.Equal(t, spec.Files, both.injectionOf(spec).files)
	require.Nil(t, both.agentFiles(spec), "the image announces no agent")
	spec.Image.Properties = map[string]string{"hw_qemu_guest_agent": "yes"}
	require.Nil(t, both.injectionOf(spec))
	require.Equal(t, spec.Files, both.agentFiles(spec))
	require.Nil(t, (&InjectConfig{}).agentFiles(spec), "the agent writes no files by default")
}

func TestInjectionNeedsGuestfish(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	cfg, err := ParseConfig(&driver.Configuration{Settings: []byte(`{"inject_partition": -1}`)})
	must(t, err)
	h := bareHost(cfg, testLogger(t))
	require.Equal(t, driver.AbilityInstances, h.checkGuestfish().Blocks)
	require.ErrorContains(t, h.injectDisk(t.Context(), &driver.InstanceSpec{Image: &driver.Image{},
		Files: []driver.File{{Path: "/a"}}}), "guestfish, which inject_partition needs, is missing")
}

func TestInjectionLeavesInheritedDisks(t *testing.T) {
	t.Parallel()
	cfg, err := ParseConfig(&driver.Configuration{
		Settings: []byte(`{"inject_partition": -1, "inject_password": true}`)})
	must(t, err)
	cfg.InstancesDir = t.TempDir()
	h := bareHost(cfg, testLogger(t))
	spec := &driver.InstanceSpec{Image: &driver.Image{}, AdminPassword: "s3cret", LostHostID: "lost"}
	require.Error(t, h.injectDisk(t.Context(), spec), "a local disk is new, and is missing here")
	h.storage.pool = &pool{}
	must(t, h.injectDisk(t.Context(), spec))
}

func TestInjectionRefusesLongPasswords(t *testing.T) {
	t.Parallel()
	i := &injection{password: strings.Repeat("x", longestPassword+1)}
	require.ErrorContains(t, i.writePassword(nil), "too long")
}

func TestInjectionWithGuestfs(t *testing.T) {
	t.Parallel()
	if !*withGuestfs {
		t.Skip("needs -guestfs, as in make e2e-volumes")
	}
	testtool.Need(t, "guestfish")
	b := realBed(t)
	h := b.host(t, map[string]any{"inject_partition": 2, "inject_key": true, "inject_password": true})
	spec := b.spec(t, "injected")
	spec.AdminPassword, spec.PublicKeys = "s3cret", []string{"ssh-ed25519 AAAA injected"}
	spec.InterfacesFile = []byte("iface eth0 inet static\n")
	spec.Files = []driver.File{{Path: "/odd/a \"b\" | c\n-d\\", Contents: []byte("done\nodd text\n")},
		{Path: "../odd/large", Contents: []byte(strings.Repeat("\x00\xff", 50000))}, {Path: "/odd/empty"}}
	h.create(spec)

	l := (&login{t: t, id: spec.InstanceID}).reconnect(h.Driver)
	defer l.close()
	waitConsole(t, h.Driver, spec.InstanceID, " login: ", 1)
	l.answerPrompts(spec.AdminPassword)
	l.run(`cat ~/.ssh/authorized_keys /etc/network/interfaces /odd/a*; stat -c '%a %s %n' /odd/*`)
	for _, want := range []string{"AAAA injected", "eth0 inet static", "odd text", `600 14 /odd/a "b" | c`,
		"600 100000 /odd/large", "600 0 /odd/empty"} {
		require.Contains(t, console(t, h.Driver, spec.InstanceID), want)
	}

	h.configure(map[string]any{"inject_partition": -1})
	spec = b.spec(t, "refused")
	spec.Files = []driver.File{{Path: "/etc"}}
	_, err := h.Create(t.Context(), spec)
	wantKind(t, err, driver.KindInvalid)
	require.ErrorContains(t, err, "Is a directory")
}

func TestProbeGuestAgent(t *testing.T) {
	t.Parallel()
	b := realBed(t)
	h, spec := b.host(t, nil), b.spec(t, "probed")
	h.create(spec)
	probe := func() *driver.GuestAgent {
		agent, err := h.ProbeGuestAgent(t.Context(), spec.InstanceID)
		must(t, err)
		return agent
	}
	l := logIn(t, h.Driver, spec.InstanceID)
	defer l.close()
	require.Zero(t, *probe())
	l.run("/etc/init.d/guest-agent")
	eventually(t, bootTime, func() string {
		if probe().Answers {
			return ""
		}
		return "the agent does not answer"
	})
	require.Regexp(t, `^\d+\.\d+\.\d+$`, probe().Version)
	must(t, h.Pause(t.Context(), &next(spec).InstanceRef))
	require.Zero(t, *probe())
}
