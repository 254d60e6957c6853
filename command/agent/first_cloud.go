package agent

import (
	"os"
	"os/exec"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// The names in a new cloud of a development agent or of `kilonova init`.
const (
	AdminCloud     = "kilonova-admin" // in clouds.yaml
	PrivateNetwork = "private"
	Router         = "router"
)

// Flavors are the flavors of a new cloud.
var Flavors = []instances.Flavor{
	{ID: "1", Name: "m1.tiny", VCPUs: 1, MemoryMiB: 128, RootGiB: 1},
	{ID: "2", Name: "m1.small", VCPUs: 1, MemoryMiB: 512, RootGiB: 5},
	{ID: "3", Name: "m1.medium", VCPUs: 2, MemoryMiB: 1024, RootGiB: 10},
	{ID: "4", Name: "m1.large", VCPUs: 4, MemoryMiB: 4096, RootGiB: 20},
}

// Program returns the word that runs this program in a shell: its name if PATH leads to it, else its
// path.
func Program() string {
	self, err := os.Executable()
	if err != nil {
		return "kilonova"
	}
	found, _ := exec.LookPath("kilonova")
	a, _ := os.Stat(self)
	if b, err := os.Stat(found); err == nil && os.SameFile(a, b) {
		return "kilonova"
	}
	return shellescape.Quote(self)
}

// FirstInstance returns the indented commands that lead from a new cloud to a shell in a guest.
func FirstInstance() string {
	return strings.ReplaceAll(`  kilonova image create debian-13
  kilonova keypair create mine ~/.ssh/id_ed25519.pub
  kilonova instance run -flavor m1.small -image debian-13 -key mine hello
  kilonova floating-ip create -instance hello
  kilonova instance ssh hello
`, "kilonova", Program())
}
