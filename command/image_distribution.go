package command

import (
	"cmp"
	"strings"
)

// distribution is the newest cloud image for x86-64 of a release.
type distribution struct {
	distro, version string // as os_distro and os_version; together they are the short name
	user            string // cloud-init gives this user the key
	minDisk, minRAM int    // in GiB and MiB
	// root is the directory that mirrors copy. The image and the list of checksums are in root/dir.
	root, dir, image, sums string
}

var distributions = []distribution{debian("12", "bookworm"), debian("13", "trixie"), ubuntu("22.04", "jammy"),
	ubuntu("24.04", "noble"), ubuntu("26.04", "resolute"), rocky("9"), rocky("10"), alma("9"), alma("10")}

// debian returns the image "generic". The kernel of "genericcloud" lacks the driver for SATA, and so
// misses the config drive of a q35 machine.
func debian(version, codename string) distribution {
	return distribution{"debian", version, "debian", 3, 512, "https://cloud.debian.org/images/cloud",
		codename + "/latest", "debian-" + version + "-generic-amd64.qcow2", "SHA512SUMS"}
}

func ubuntu(version, codename string) distribution {
	return distribution{"ubuntu", version, "ubuntu", 4, 512, "https://cloud-images.ubuntu.com",
		"releases/" + codename + "/release", "ubuntu-" + version + "-server-cloudimg-amd64.img", "SHA256SUMS"}
}

func rocky(version string) distribution {
	image := "Rocky-" + version + "-GenericCloud-Base.latest.x86_64.qcow2"
	return distribution{"rocky", version, "rocky", 10, 1024, "https://dl.rockylinux.org/pub/rocky",
		version + "/images/x86_64", image, image + ".CHECKSUM"}
}

func alma(version string) distribution {
	return distribution{"almalinux", version, "almalinux", 10, 1024, "https://repo.almalinux.org/almalinux",
		version + "/cloud/x86_64/images", "AlmaLinux-" + version + "-GenericCloud-latest.x86_64.qcow2", "CHECKSUM"}
}

func (d *distribution) name() string { return d.distro + "-" + d.version }

func distributionNames() (names []string) {
	for i := range distributions {
		names = append(names, distributions[i].name())
	}
	return names
}

// findDistribution returns the distribution with a short name, or nil.
func findDistribution(name string) *distribution {
	for i := range distributions {
		if strings.EqualFold(distributions[i].name(), name) {
			return &distributions[i]
		}
	}
	return nil
}

// urls returns the addresses of the image and its checksums. mirror may be empty.
func (d *distribution) urls(mirror string) (image, sums string) {
	dir := strings.TrimRight(cmp.Or(strings.TrimSpace(mirror), d.root), "/") + "/" + d.dir + "/"
	return dir + d.image, dir + d.sums
}

func (d *distribution) properties() keyValues {
	return keyValues{"os_type": "linux", "os_distro": d.distro, "os_version": d.version, "os_admin_user": d.user,
		"architecture": "x86_64"}
}
