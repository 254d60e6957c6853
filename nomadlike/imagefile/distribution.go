package imagefile

import (
	"cmp"
	"strings"
)

// Distribution is the newest cloud image for x86-64 of a release.
type Distribution struct {
	distro, version string // as os_distro and os_version; together they are the short name
	user            string // cloud-init gives this user the key
	MinDisk, MinRAM int    // in GiB and MiB
	// Root is the directory that mirrors copy. The image and the list of checksums are in Root/dir.
	Root, dir, image, sums string
}

// Distributions are those with a short name. All their images are qcow2.
var Distributions = []Distribution{debian("12", "bookworm"), debian("13", "trixie"), ubuntu("22.04", "jammy"),
	ubuntu("24.04", "noble"), ubuntu("26.04", "resolute"), rocky("9"), rocky("10"), alma("9"), alma("10")}

// debian returns the image "generic". The kernel of "genericcloud" lacks the driver for SATA, and so
// misses the config drive of a q35 machine.
func debian(version, codename string) Distribution {
	return Distribution{"debian", version, "debian", 3, 512, "https://cloud.debian.org/images/cloud",
		codename + "/latest", "debian-" + version + "-generic-amd64.qcow2", "SHA512SUMS"}
}

func ubuntu(version, codename string) Distribution {
	return Distribution{"ubuntu", version, "ubuntu", 4, 512, "https://cloud-images.ubuntu.com",
		"releases/" + codename + "/release", "ubuntu-" + version + "-server-cloudimg-amd64.img", "SHA256SUMS"}
}

func rocky(version string) Distribution {
	image := "Rocky-" + version + "-GenericCloud-Base.latest.x86_64.qcow2"
	return Distribution{"rocky", version, "rocky", 10, 1024, "https://dl.rockylinux.org/pub/rocky",
		version + "/images/x86_64", image, image + ".CHECKSUM"}
}

func alma(version string) Distribution {
	return Distribution{"almalinux", version, "almalinux", 10, 1024, "https://repo.almalinux.org/almalinux",
		version + "/cloud/x86_64/images", "AlmaLinux-" + version + "-GenericCloud-latest.x86_64.qcow2", "CHECKSUM"}
}

// Name returns the short name, such as debian-13.
func (d *Distribution) Name() string { return d.distro + "-" + d.version }

// DistributionNames returns all short names.
func DistributionNames() (names []string) {
	for i := range Distributions {
		names = append(names, Distributions[i].Name())
	}
	return names
}

// FindDistribution returns the distribution with a short name, or nil.
func FindDistribution(name string) *Distribution {
	for i := range Distributions {
		if strings.EqualFold(Distributions[i].Name(), name) {
			return &Distributions[i]
		}
	}
	return nil
}

// URLs returns the addresses of the image and its checksums. mirror may be empty.
func (d *Distribution) URLs(mirror string) (image, sums string) {
	dir := strings.TrimRight(cmp.Or(strings.TrimSpace(mirror), d.Root), "/") + "/" + d.dir + "/"
	return dir + d.image, dir + d.sums
}

// Properties returns those of its image.
func (d *Distribution) Properties() map[string]string {
	return map[string]string{"os_type": "linux", "os_distro": d.distro, "os_version": d.version,
		"os_admin_user": d.user, "architecture": "x86_64"}
}
