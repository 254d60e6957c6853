package config

import "path/filepath"

// ImageRBD is the image_rbd block within client: the host's access to the images of Glance in Ceph.
type ImageRBD struct {
	// Pools of Ceph from which the host copies the images of an external Glance
	// [directly](images.md#copy-images-from-ceph). It needs the program `rbd`.
	Pools []string `hcl:"pools,optional"`
	// Absolute path of Ceph's configuration.
	ConfigFile string `hcl:"ceph_conf,optional" default:"/etc/ceph/ceph.conf"`
	// User of Ceph that may read the pools, without `client.`.
	User string `hcl:"user,optional" unset:"required with pools"`
	// Absolute path of that user's keyring.
	Keyring string `hcl:"keyring,optional" unset:"required with pools"`
}

func (r *resolver) imageRBD() {
	const path = "client.image_rbd"
	switch c := &r.config.Client.ImageRBD; {
	case len(c.Pools) == 0 && c.User+c.Keyring == "":
	case len(c.Pools) == 0 || c.User == "":
		r.errorf(path, "incomplete (want pools, user and keyring)")
	case !filepath.IsAbs(c.Keyring) || !filepath.IsAbs(c.ConfigFile):
		r.errorf(path, "invalid keyring %q or ceph_conf %q (want absolute paths)", c.Keyring, c.ConfigFile)
	}
}
