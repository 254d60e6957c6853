package libvirt

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
	"github.com/kilonova-cloud/kilonova/plugins/selinux"
)

const (
	// appArmorRule is the rule of packaging/apparmor/kilonova.
	appArmorRule = "/run/kilonova/volumes/**.nbd rw,"
	appArmorDir  = "etc/apparmor.d"
	// appArmorGuest is the part of the profile that all guests have, below appArmorDir.
	appArmorGuest = "abstractions/libvirt-qemu"
)

// checkSecurity tests that the host's security module lets guests use their files and volumes.
func (h *host) checkSecurity(f *facts) driver.HostCheck {
	switch {
	case h.selinux.Enforcing(): // it confines virtlogd whatever libvirt's security driver is
		return checkSELinux(h.selinux, selinux.ContextOf(nearestDir(h.cfg.InstancesDir)))
	case slices.Contains(f.securityModels, "apparmor"):
		return checkAppArmor(h.root)
	}
	return passed("security", "neither AppArmor nor SELinux confines guests")
}

// checkSELinux takes the context of instances_dir.
func checkSELinux(policy selinux.Policy, context string) driver.HostCheck {
	check := driver.HostCheck{Name: "security", Blocks: driver.AbilityInstances}
	switch {
	case !policy.HasModule():
		check.Text = "SELinux is enforcing without Kilonova's module, so no guest can start"
		check.Cure = "semodule -i /usr/share/selinux/packages/kilonova.cil"
	case strings.Contains(context, ":nfs_t:") && !policy.Boolean("virt_use_nfs"):
		check.Text = "SELinux keeps guests from instances_dir, which is on NFS"
		check.Cure = "setsebool -P virt_use_nfs on"
	default:
		return passed("security", "SELinux is enforcing, with Kilonova's module")
	}
	return check
}

// checkAppArmor looks for the rule for the sockets of volumes. Only kernels with the feature af_unix
// apply file rules to a connection.
func checkAppArmor(root fs.FS) driver.HostCheck {
	included := map[string]bool{}
	if hasAppArmorRule(root, appArmorGuest, included) {
		return passed("security", "AppArmor confines guests, and allows them the sockets of volumes")
	}
	file := path.Join("/", appArmorDir, "local", appArmorGuest)
	if included[appArmorGuest+".d"] {
		file = path.Join("/", appArmorDir, appArmorGuest+".d", "kilonova")
	}
	check := driver.HostCheck{Name: "security",
		Text: "AppArmor has no rule for the sockets of volumes; this kernel does not need it, and newer ones do",
		Cure: lines("mkdir -p "+path.Dir(file), "echo '"+appArmorRule+"' >> "+file,
			// Running guests keep their profile until it is loaded again.
			`find /etc/apparmor.d/libvirt -name '*.files' | sed 's/\.files$//' | xargs -r apparmor_parser -r`)}
	if found, _ := fs.Glob(root, "sys/kernel/security/apparmor/features/network*/af_unix"); len(found) > 0 {
		check.Text, check.Blocks = "AppArmor keeps guests from the sockets of volumes", driver.AbilityVolumes
	}
	return check
}

var (
	appArmorInclude = regexp.MustCompile(`(?m)^[ \t]*#?include\s+(?:if exists\s+)?<([^>]+)>`)
	// Operators may have written the rule in another way.
	appArmorVolumes = regexp.MustCompile(`(?m)^[ \t]*"?/\S*run/kilonova/(volumes/)?\*\*(\.nbd)?"?\s+rw`)
)

// hasAppArmorRule searches a file or directory of the policy, and what it includes. It adds each name
// to seen.
func hasAppArmorRule(root fs.FS, name string, seen map[string]bool) bool {
	if seen[name] {
		return false
	}
	seen[name] = true
	text, _ := fs.ReadFile(root, path.Join(appArmorDir, name))
	entries, _ := fs.ReadDir(root, path.Join(appArmorDir, name))
	var next []string
	for _, entry := range entries {
		if !strings.Contains(entry.Name(), ".dpkg-") { // the parser skips what dpkg leaves behind
			next = append(next, path.Join(name, entry.Name()))
		}
	}
	for _, match := range appArmorInclude.FindAllSubmatch(text, -1) {
		next = append(next, path.Clean(string(match[1])))
	}
	return appArmorVolumes.Match(text) ||
		slices.ContainsFunc(next, func(name string) bool { return hasAppArmorRule(root, name, seen) })
}
