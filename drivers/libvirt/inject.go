package libvirt

import (
	"cmp"
	"context"
	"io/fs"
	"os/exec"
	"path"
	"slices"
	"strings"

	"github.com/GehirnInc/crypt/sha512_crypt"

	"github.com/kilonova-cloud/kilonova/drivers/libvirt/disktool"
	"github.com/kilonova-cloud/kilonova/packaging"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// InjectConfig has the keys that say what is written into new root disks.
type InjectConfig struct {
	// InjectPartition has the root file system: -2 (default) to write nothing, -1 to search for it, 0 for a
	// disk without partitions, or a number.
	InjectPartition *int `json:"inject_partition"`
	// InjectKey adds the instance's SSH key to those of the administrator.
	InjectKey bool `json:"inject_key"`
	// InjectPassword sets the administrator's password.
	InjectPassword bool `json:"inject_password"`
	// InjectByAgent leaves the user's files to the guest's agent, if the image announces one.
	InjectByAgent bool `json:"inject_by_agent"`
}

const (
	noInjection = -2
	// longestPassword is what the guest's libxcrypt takes. The time of the hash grows with the square of the length.
	longestPassword = 511
)

func (c *InjectConfig) injects() bool {
	return c.InjectPartition != nil && *c.InjectPartition != noInjection
}

func (c *InjectConfig) check() error {
	switch {
	case !c.injects() && (c.InjectKey || c.InjectPassword):
		return invalid("inject_key and inject_password need inject_partition, for example -1")
	case c.injects() && *c.InjectPartition < noInjection:
		return invalid("invalid inject_partition %d (want -2, -1, 0 or the number of a partition)", *c.InjectPartition)
	}
	return nil
}

func (h *host) checkGuestfish() driver.HostCheck {
	if _, err := exec.LookPath("guestfish"); err != nil {
		return driver.HostCheck{Name: "injection", Blocks: driver.AbilityInstances,
			Text: "the program guestfish, which inject_partition needs, is missing",
			Cure: packaging.KindOf(h.root).Install("guestfish", "libguestfs")}
	}
	// guestfish boots one of the host's kernels, as a user without privileges.
	kernels, _ := fs.Glob(h.root, "boot/vmlinuz-*") // the pattern is valid
	for _, kernel := range kernels {
		info, err := fs.Stat(h.root, kernel)
		if err == nil && info.Mode()&0o004 == 0 {
			return driver.HostCheck{Name: "injection", Cure: cureKernelMode(h.root), Text: "guestfish cannot read /" +
				kernel + ", so builds with files may fail, and others may get no injected key or password"}
		}
	}
	return passed("injection", "guestfish is installed")
}

// cureKernelMode makes the kernels readable, and on Debian and Ubuntu also those that are installed later.
func cureKernelMode(root fs.FS) string {
	const chmod, hook = "chmod o+r /boot/vmlinuz-*", "/etc/kernel/postinst.d/kilonova-guestfish"
	if !exists(root, "etc/kernel/postinst.d") {
		return chmod
	}
	return lines(chmod, `printf '#!/bin/sh\n`+chmod+`\n' > `+hook, "chmod +x "+hook)
}

// injection is what a new root disk gets.
type injection struct {
	admin      string
	password   string
	keys       []string
	interfaces []byte
	files      []driver.File
}

// injectionOf returns nil if there is nothing to write. Credentials are for disks that have not been in
// use, as in credentialsOf.
func (c *InjectConfig) injectionOf(spec *driver.InstanceSpec) *injection {
	if !c.injects() || spec.RootVolume() != nil || spec.Image.DiskFormat == "iso" {
		return nil
	}
	i := &injection{admin: cmp.Or(adminOf(spec.Properties()), "root")}
	if c.agentFiles(spec) == nil {
		i.files = spec.Files
	}
	if !isWindows(spec.Properties()) {
		i.interfaces = spec.InterfacesFile
		if c.InjectPassword {
			i.password = spec.AdminPassword
		}
		if c.InjectKey && spec.AdminPassword != "" {
			i.keys = sshKeys(spec)
		}
	}
	if len(i.password)+len(i.keys)+len(i.interfaces)+len(i.files) == 0 {
		return nil
	}
	return i
}

// injectDisk writes into the root disk of a new guest. A repetition changes nothing more. As in Nova, a
// failure ends the build only if the user has asked for files: the rest has other ways into a guest.
func (h *host) injectDisk(ctx context.Context, spec *driver.InstanceSpec) error {
	i := h.cfg.injectionOf(spec)
	if i == nil || h.inherits(spec) {
		return nil
	}
	if check := h.checkGuestfish(); check.Blocks != "" {
		return driver.Errorf(driver.KindInternal, "%s", check.Text)
	}
	for _, f := range i.files {
		if name := path.Join("/", f.Path); name == "/" || len(name) > 1024 || strings.Contains(name, "\x00") {
			return invalid("invalid path %.100q of an injected file (want a file's name of at most 1024 bytes)", f.Path)
		}
	}
	root, err := h.rootDisk(ctx, spec.InstanceID, nil, spec.Image)
	if err != nil {
		return err
	}
	known, err := h.hypervisor(ctx)
	if err != nil {
		return err
	}
	tool := disktool.Guestfish{QemuImg: h.storage.qemuImg, Partition: *h.cfg.InjectPartition}
	if VirtType(known.host.VirtType) == VirtKVM {
		tool.KVMGroup = kvmGroup()
	}
	switch err := tool.Edit(ctx, root, i.write); {
	case err == nil || ctx.Err() != nil:
		return ctx.Err()
	case len(i.files) > 0:
		return invalid("cannot write files into the disk of instance %s: %v", spec.InstanceID, err)
	default:
		h.log.Warn("key, password and interfaces not injected", "instance_id", spec.InstanceID, "error", err)
		return nil
	}
}

// write puts the user's files last, so that they replace the others.
func (i *injection) write(disk *disktool.GuestFiles) error {
	if len(i.interfaces) > 0 {
		disk.Do("mkdir-p", "/etc/network")
		disk.Write("/etc/network/interfaces", i.interfaces)
	}
	if err := cmp.Or(i.writeKeys(disk), i.writePassword(disk)); err != nil {
		return err
	}
	for _, f := range i.files {
		name := path.Join("/", f.Path)
		isNew := !disk.IsFile(name)
		disk.Do("mkdir-p", path.Dir(name))
		disk.Write(name, f.Contents)
		if isNew {
			disk.Do("chmod", "0600", name)
		}
	}
	if disk.IsFile("/etc/selinux/config") { // new files have no label
		disk.Do("touch", "/.autorelabel")
	}
	return nil
}

// account returns the number and the fields of the administrator's line in passwd or shadow.
func (i *injection) account(lines []string, file string) (int, []string, error) {
	for n, line := range lines {
		if fields := strings.Split(line, ":"); fields[0] == i.admin && len(fields) >= 7 && len(line) <= 1000 {
			return n, fields, nil
		}
	}
	return 0, nil, invalid("%s of the image has no account %q", file, i.admin)
}

func (i *injection) writeKeys(disk *disktool.GuestFiles) error {
	if len(i.keys) == 0 {
		return nil
	}
	_, user, err := i.account(strings.Split(disk.Read("/etc/passwd"), "\n"), "/etc/passwd")
	if err != nil {
		return err
	}
	dir := path.Join("/", user[5], ".ssh")
	file := dir + "/authorized_keys"
	lines := strings.FieldsFunc(disk.Read(file), func(r rune) bool { return r == '\n' })
	for _, key := range i.keys {
		if !slices.Contains(lines, key) {
			lines = append(lines, key)
		}
	}
	disk.Do("mkdir-p", dir)
	disk.Write(file, []byte(strings.Join(lines, "\n")+"\n"))
	for name, mode := range map[string]string{dir: "0700", file: "0600"} {
		disk.Do("chown", user[2], user[3], name)
		disk.Do("chmod", mode, name)
	}
	return nil
}

// writePassword sends only the hash to libguestfs.
func (i *injection) writePassword(disk *disktool.GuestFiles) error {
	if i.password == "" {
		return nil
	}
	if len(i.password) > longestPassword {
		return invalid("the password is too long (want at most %d bytes)", longestPassword)
	}
	const file = "/etc/shadow"
	lines := strings.Split(disk.Read(file), "\n")
	n, user, err := i.account(lines, file)
	if err != nil {
		return err
	}
	if user[1], err = sha512_crypt.New().Generate([]byte(i.password), nil); err != nil {
		return err
	}
	lines[n] = strings.Join(user, ":")
	disk.Write(file, []byte(strings.Join(lines, "\n")))
	return nil
}
