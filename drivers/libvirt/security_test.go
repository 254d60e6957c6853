//go:build linux

package libvirt

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain"
	"github.com/kilonova-cloud/kilonova/drivers/libvirt/domain/domaintest"
	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/selinux"
)

const packagedAppArmor = "../../packaging/apparmor/kilonova"

func readText(t *testing.T, path string) string {
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(raw)
}

func TestCheckAppArmor(t *testing.T) {
	t.Parallel()
	const (
		guest    = "etc/apparmor.d/abstractions/libvirt-qemu"
		local    = "etc/apparmor.d/local/abstractions/libvirt-qemu"
		old      = guest + "=  #include <local/abstractions/libvirt-qemu>\n"
		recent   = guest + "=  include if exists <abstractions/libvirt-qemu.d>\n"
		features = "sys/kernel/security/apparmor/features/"
	)
	packaged := guest + ".d/kilonova=" + readText(t, packagedAppArmor)
	require.Contains(t, packaged, "\n"+appArmorRule+"\n")
	require.True(t, checkAppArmor(machine(recent, packaged)).Passed)
	require.True(t, checkAppArmor(machine(old, local+"="+appArmorRule)).Passed)
	require.True(t, checkAppArmor(machine(old, packaged,
		local+"=include if exists <abstractions/libvirt-qemu.d/kilonova>")).Passed)
	require.False(t, checkAppArmor(machine(old, local+"=# "+appArmorRule)).Passed)

	check := checkAppArmor(machine(old, packaged, features+"network_v8/af_mask"))
	require.False(t, check.Passed, "this libvirt does not read the directory")
	require.Empty(t, check.Blocks)
	require.Contains(t, check.Cure, ">> /"+local+"\n")
	for _, feature := range []string{"network/af_unix", "network_v9/af_unix"} {
		check = checkAppArmor(machine(recent, features+feature))
		require.Equal(t, driver.AbilityVolumes, check.Blocks)
		require.Contains(t, check.Cure, ">> /"+guest+".d/kilonova\n")
	}
}

// onNFS precedes a path that is not the host's.
const onNFS = `"nfs" name="`

var (
	pathInXML  = regexp.MustCompile(`[">](/[^"<]+)`)
	ruleOfPath = regexp.MustCompile(`(?m)^\s*"?(/[^"\s]+)"? (\w+),`)
)

// permissions returns what the rules of AppArmor allow for a path.
func permissions(rules, path string) (allowed string) {
	glob := strings.NewReplacer("@{profile_name}", "libvirt-"+confinedGuest, "**", ".*", "*", "[^/]*", "?", "[^/]",
		"{", "(", ",", "|", "}", ")", ".", `\.`)
	for _, rule := range ruleOfPath.FindAllStringSubmatch(rules, -1) {
		if regexp.MustCompile("^" + glob.Replace(rule[1]) + "$").MatchString(path) {
			allowed += rule[2]
		}
	}
	return allowed
}

const confinedGuest = "73041786-f77f-4458-93eb-d163ad699cd5"

func TestAppArmorAllowsOnlyOurFilesInAnyDirectory(t *testing.T) {
	t.Parallel()
	ours := readText(t, packagedAppArmor)
	for _, dir := range []string{"/var/lib/kilonova/instances", "/srv", "/export", "/libvirt", "/system", "/users",
		"/usr/local/kilonova"} {
		folder := filepath.Join(dir, confinedGuest)
		for _, name := range []string{pullSocket, scratchName(confinedGuest, 12), "0123456789abcdef.raw",
			"0123456789abcdef.qcow2"} {
			require.Equal(t, "rwk", permissions(ours, filepath.Join(folder, name)), "%s in %s", name, folder)
			require.Empty(t, permissions(ours, filepath.Join(dir, "other", name)))
		}
		require.Empty(t, permissions(ours, filepath.Join(folder, "root")))
		require.Empty(t, permissions(ours, filepath.Join(folder, scratchName("other", 0))))
	}
}

// libvirt compiles a guest's AppArmor profile several times at each start, so a large profile delays the guest.
// The test compares sizes because times depend on the machine.
func TestAppArmorProfileStaysSmall(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(filepath.Join("/", appArmorDir, appArmorGuest)); err != nil {
		testtool.Missing(t, err.Error())
	}
	size := func(rules string) int {
		compile := exec.Command("/sbin/apparmor_parser", "--skip-kernel-load", "--skip-cache", "--stdout")
		compile.Stdin = strings.NewReader("include <tunables/global>\nprofile libvirt-" + confinedGuest + " {\n" +
			"include <" + appArmorGuest + ">\n" + rules + "}\n")
		compiled, err := compile.Output()
		require.NoError(t, err)
		return len(compiled)
	}
	require.Less(t, size(readText(t, packagedAppArmor)), 6*size(""))
}

// TestAppArmorAllowsEveryPath has libvirt's helper write the profile of each golden case. It needs no
// AppArmor in the kernel.
func TestAppArmorAllowsEveryPath(t *testing.T) {
	t.Parallel()
	const helper, parser = "/usr/lib/libvirt/virt-aa-helper", "/sbin/apparmor_parser"
	for _, tool := range []string{helper, parser} {
		if _, err := os.Stat(tool); err != nil {
			testtool.Missing(t, err.Error())
		}
	}
	ours, dir, seen := readText(t, packagedAppArmor), t.TempDir(), map[string]bool{}
	parse := exec.Command(parser, "--skip-kernel-load", "--skip-cache")
	parse.Stdin = strings.NewReader("profile guest {\n" + ours + "}\n")
	output, err := parse.CombinedOutput()
	require.NoError(t, err, "%s", output)

	for _, c := range domaintest.Load(t, "domain/testdata/cases") {
		plan := domaintest.Plan(t, c.Request, domaintest.Host(), dir)
		// The helper asks the host about such devices.
		if strings.HasPrefix(c.Name, "refused-") || plan.Spec.Placement != nil && plan.Spec.Placement.Devices != nil {
			continue
		}
		paths, readOnly, text := domainPaths(t, plan)
		key := strings.Join(slices.Concat(paths, readOnly), " ")
		if seen[key] {
			continue
		}
		seen[key] = true
		profile := exec.Command(helper, "--dryrun", "--create", "--uuid", "libvirt-"+plan.Spec.InstanceID)
		profile.Stdin = strings.NewReader(text)
		output, err := profile.CombinedOutput()
		require.NoError(t, err, "%s: %s", c.Name, output)
		for _, path := range paths {
			want := "rw"
			if slices.Contains(readOnly, path) {
				want = "r"
			}
			require.Contains(t, permissions(string(output)+ours, path), want, "%s: %s\n%s", c.Name, path, output)
			seen[filepath.Base(path)] = true
		}
	}
	for _, name := range []string{"root", "base", "config-cd", "kernel", "v0.nbd", domain.NVRAM, domain.VNCSocket,
		domain.SPICESocket, domain.SerialSocket} {
		require.True(t, seen[name], "no case has the file %s", name)
	}
}

// domainPaths returns the files that a plan's QEMU uses, those of them that it only reads, and its XML.
func domainPaths(t *testing.T, plan *domain.Plan) (paths, readOnly []string, text string) {
	base := filepath.Join(plan.Dir, "base")
	if len(plan.Disks) > 0 && plan.Disks[0].Role == domain.Root {
		plan.Disks[0].Format, plan.Disks[0].Base = "qcow2", &domain.Disk{Path: base, Format: "raw"}
	}
	for _, v := range plan.Spec.Volumes {
		if v.NBD != nil && v.NBD.Socket != "" { // as those of a shared store
			v.NBD.Socket = "/run/kilonova/volumes/host/.store/" + v.ID + ".nbd"
		}
	}
	built, err := plan.Build()
	require.NoError(t, err)
	built.Devices.RNGs = nil // libvirt allows /dev/urandom to all guests
	text, err = built.Marshal()
	require.NoError(t, err)
	for _, match := range pathInXML.FindAllStringSubmatch(strings.ReplaceAll(text, onNFS, ""), -1) {
		if filepath.Base(match[1]) != domain.ConsoleLog { // virtlogd writes it, and gives QEMU a pipe
			paths = append(paths, match[1])
		}
	}
	readOnly = []string{base, plan.Kernel, plan.Ramdisk}
	for _, disk := range built.Devices.Disks {
		if disk.ReadOnly != nil {
			readOnly = append(readOnly, pathOf(disk.Source))
		}
	}
	return paths, readOnly, text
}

// enforcingPolicy stands for a kernel that enforces SELinux, and has the files besides.
func enforcingPolicy(t *testing.T, files ...string) selinux.Policy {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, machine(append(files, "enforce=1")...)))
	return selinux.Policy(dir)
}

func TestCheckSELinux(t *testing.T) {
	t.Parallel()
	h := &host{cfg: &Config{InstancesDir: t.TempDir()}, selinux: enforcingPolicy(t)}
	check := h.checkSecurity(&facts{})
	require.Equal(t, driver.AbilityInstances, check.Blocks)
	require.Contains(t, check.Cure, "semodule -i")
	h.selinux = enforcingPolicy(t, "context", "booleans/virt_use_nfs=0 0")
	require.True(t, h.checkSecurity(&facts{}).Passed)
	const nfs = "system_u:object_r:nfs_t:s0"
	require.Contains(t, checkSELinux(h.selinux, nfs).Cure, "virt_use_nfs")
	require.True(t, checkSELinux(enforcingPolicy(t, "context", "booleans/virt_use_nfs=1 1"), nfs).Passed)
}

func TestFolderIsLabelled(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 || selinux.Host.Enforcing() {
		testtool.Missing(t, "only root can set a context that the kernel does not know")
	}
	f := newFolder(t.TempDir(), "a")
	require.NoError(t, f.prepare(fileOwner{}, enforcingPolicy(t)))
	require.NotEqual(t, selinux.Instance, selinux.ContextOf(f.path()), "without the module")
	require.NoError(t, f.prepare(fileOwner{}, enforcingPolicy(t, "context")))
	require.Equal(t, selinux.Instance, selinux.ContextOf(f.path()))
	require.Equal(t, selinux.Instance, selinux.ContextOf(f.consoleLog()))
}
