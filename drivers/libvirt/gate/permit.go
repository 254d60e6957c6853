package gate

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// Permits returns the permit of an instance for which this host waits, and an error for any other.
type Permits func(instanceID string) (*Permit, error)

// Permit has what the definition of an arriving guest may name on this host. Nothing in it may come from the source.
type Permit struct {
	Names     []string `json:"names"` // of the domain; libvirtd makes paths out of it
	Emulators []string `json:"emulators"`
	// Files are the guest's own files, devices and sockets. libvirtd may create them, and give them to QEMU's user.
	Files []string `json:"files"`
	// ReadOnly are files that other guests use too, and that must keep their owner.
	ReadOnly []string `json:"read_only"`
	// Reached are paths that only QEMU opens, with its own rights: sockets of servers, and Ceph's configuration.
	Reached []string `json:"reached"`
	Remote  []Remote `json:"remote"`
	Secrets []string `json:"secrets"` // UUIDs
	Taps    []string `json:"taps"`
}

// Remote is a disk that QEMU reaches through the network.
type Remote struct {
	Protocol string `json:"protocol"`
	Name     string `json:"name"`
	// Prefix makes Name match as a prefix. It is for the guest's own disks in Ceph, whose names end in a counter.
	Prefix bool     `json:"prefix"`
	Hosts  []string `json:"hosts"`
}

// children limits what an element may contain. An element without an entry may contain anything that passes the other
// checks. Missing on purpose are, among others, host devices, file systems, scripts and the addresses of a tap.
var children = words(map[string]string{
	"domain": `name uuid genid title description metadata memory currentMemory memoryBacking memtune vcpu cputune
		numatune iothreads iothreadids resource sysinfo os features cpu clock on_poweroff on_reboot on_crash pm perf
		devices seclabel`,
	"os": "type firmware loader nvram kernel initrd cmdline boot bootmenu bios smbios",
	"devices": `emulator disk controller interface serial console channel input graphics audio sound video redirdev
		hub watchdog memballoon rng panic tpm iommu`,
	"disk": "driver source backingStore target auth encryption iotune serial readonly shareable boot alias address",
	// The driver moves no disk with a base image.
	"backingStore": "",
	"interface":    "mac source target model driver mtu bandwidth link boot alias address",
	"source":       "host auth encryption config identity initiator reconnect seclabel",
	"graphics":     "listen",
	"seclabel":     "label imagelabel", // libvirtd replaces dynamic ones

	// libvirt would take the text of their children for their own.
	"name": "", "uuid": "", "emulator": "", "loader": "", "nvram": "", "kernel": "", "initrd": "",
})

// choices has the values that an attribute may have, by element and attribute. "-" stands for none.
var choices = map[string]map[string][]string{
	"domain":    words(map[string]string{"type": "kvm qemu"}),
	"seclabel":  words(map[string]string{"type": "- dynamic"}), // others choose QEMU's user, or leave it unconfined
	"disk":      words(map[string]string{"type": "file block network", "device": "disk cdrom"}),
	"source":    words(map[string]string{"protocol": "- nbd rbd iscsi nfs"}),
	"driver":    words(map[string]string{"name": "- qemu vhost"}),    // others start a helper
	"identity":  words(map[string]string{"user": "-", "group": "-"}), // for NFS
	"secret":    words(map[string]string{"usage": "-"}),
	"interface": words(map[string]string{"type": "ethernet vhostuser"}),
	"serial":    words(map[string]string{"type": "- unix"}), // a disk's serial has none
	"console":   words(map[string]string{"type": "unix"}),
	"channel":   words(map[string]string{"type": "unix spicevmc"}),
	"redirdev":  words(map[string]string{"type": "spicevmc"}),
	"graphics":  words(map[string]string{"type": "vnc spice"}),
	"audio":     words(map[string]string{"type": "none spice"}),
	"backend":   words(map[string]string{"type": "- emulator", "model": "- random"}), // of a TPM, and of an RNG
}

// pathAttributes are paths even without a slash, because libvirtd runs in the root directory.
var pathAttributes = []string{"file", "path", "dev", "dir", "socket", "template", "evdev", "rendernode"}

// noPaths has the attributes that only look like paths.
var noPaths = []string{"target@dev", "boot@dev", "source@name", "auth@username", "iqn@name", "clock@timezone"}

func words(lists map[string]string) map[string][]string {
	split := map[string][]string{}
	for key, list := range lists {
		split[key] = strings.Fields(list)
	}
	return split
}

// Check returns an error if a guest with the definition could reach more of the host than its permit has.
func (permits Permits) Check(definition string) error {
	domain, err := parse(definition)
	if err != nil {
		return err
	}
	return permits.checkDomain(domain)
}

func (permits Permits) checkDomain(domain *element) error {
	ids := domain.named("uuid")
	if domain.Name.Local != "domain" || len(ids) != 1 {
		return errors.New("a definition is not that of a domain with one uuid")
	}
	permit, err := permits(string(ids[0].text))
	if err != nil {
		return err
	}
	return permit.check(domain)
}

func (p *Permit) check(e *element) error {
	name := e.Name.Local
	known, limited := children[e.parent.Name.Local]
	// A namespace is the way to QEMU's command line.
	if e.Name.Space != "" || (limited && !slices.Contains(known, name)) {
		return fmt.Errorf("the element %.200s is not allowed", e.path())
	}
	if name == "metadata" && e.parent.Name.Local == "domain" { // libvirt does not read it
		return nil
	}
	for attribute, allowed := range choices[name] {
		if value := e.attribute(attribute); !slices.Contains(allowed, cmp.Or(value, "-")) {
			return notAllowed(e, "@"+attribute, value)
		}
	}
	for _, a := range e.Attr {
		if !p.allowsAttribute(e, a) {
			return notAllowed(e, "@"+a.Name.Local, a.Value)
		}
	}
	if !p.allowsText(name, string(e.text)) {
		return notAllowed(e, "", string(e.text))
	}
	for _, child := range e.children {
		if err := p.check(child); err != nil {
			return err
		}
	}
	switch {
	case name == "backend" && e.parent.Name.Local == "rng" && (e.children != nil || string(e.text) != "/dev/urandom"):
		return notAllowed(e, "", string(e.text))
	case name == "disk":
		return checkChain(e)
	case name == "source" && e.attribute("protocol") != "":
		if !slices.ContainsFunc(p.Remote, func(r Remote) bool { return r.is(e) }) {
			return fmt.Errorf("%s names a disk that is not the guest's: %.200q", e.path(), e.attribute("name"))
		}
	case name == "interface" && e.attribute("type") == "ethernet":
		return p.checkTap(e)
	}
	return nil
}

func notAllowed(e *element, attribute, value string) error {
	return fmt.Errorf("%.200s%.50s may not be %.200q", e.path(), attribute, value)
}

func (p *Permit) allowsAttribute(e *element, a xml.Attr) bool {
	key := e.Name.Local + "@" + a.Name.Local
	// libvirtd also makes paths out of names, such as that of a channel.
	isPath := slices.Contains(pathAttributes, a.Name.Local) || strings.Contains(a.Value, "/")
	switch {
	case a.Name.Space != "":
		return false
	case key == "secret@uuid", key == "encryption@secret":
		return slices.Contains(p.Secrets, a.Value)
	case !isPath || slices.Contains(noPaths, key):
		return true
	case key == "source@file" && slices.Contains(p.ReadOnly, a.Value):
		return keepsOwner(e)
	case key == "nvram@template":
		return isFirmware(a.Value)
	case key == "host@socket", key == "config@file", key == "source@path" && e.parent.Name.Local == "interface":
		return slices.Contains(p.Reached, a.Value)
	}
	return slices.Contains(p.Files, a.Value)
}

func (p *Permit) allowsText(name, text string) bool {
	if text == "" {
		return true
	}
	switch name {
	case "name":
		return slices.Contains(p.Names, text)
	case "emulator":
		return slices.Contains(p.Emulators, text)
	case "kernel", "initrd", "nvram":
		return slices.Contains(p.Files, text)
	case "loader":
		return isFirmware(text)
	}
	return true
}

// keepsOwner reports whether libvirtd leaves the owner of a source alone, and lets QEMU only read it.
func keepsOwner(source *element) bool {
	labels := source.named("seclabel")
	return source.parent.named("readonly") != nil && len(labels) == 1 &&
		labels[0].attribute("model") == "dac" && labels[0].attribute("relabel") == "no"
}

// is reports whether a source names this disk. The host's address or the guest's secrets might open others, too.
func (r *Remote) is(source *element) bool {
	for _, host := range source.named("host") {
		if !slices.Contains(r.Hosts, host.attribute("name")) {
			return false
		}
	}
	name := source.attribute("name")
	sameName := name == r.Name || (r.Prefix && strings.HasPrefix(name, r.Name))
	return sameName && r.Protocol == source.attribute("protocol")
}

// isFirmware reports whether a file is among the public ones of packages. libvirt has chosen it on the source.
func isFirmware(file string) bool {
	return strings.HasPrefix(file, "/usr/share/") && path.Clean(file) == file
}

// checkChain refuses a disk whose header libvirtd would read, to give QEMU the files that it names.
func checkChain(disk *element) error {
	for _, driver := range disk.named("driver") {
		if driver.attribute("type") != "raw" && disk.named("backingStore") == nil {
			return fmt.Errorf("%s is not raw, and lacks an empty backingStore", disk.path())
		}
	}
	return nil
}

// checkTap refuses an interface that is not on one of the guest's taps, as the agent has made them.
func (p *Permit) checkTap(nic *element) error {
	targets := nic.named("target")
	if len(targets) != 1 || targets[0].attribute("managed") != "no" {
		return fmt.Errorf("%s needs one target that libvirt does not manage", nic.path())
	}
	if tap := targets[0].attribute("dev"); !slices.Contains(p.Taps, tap) {
		return notAllowed(targets[0], "@dev", tap)
	}
	return nil
}
