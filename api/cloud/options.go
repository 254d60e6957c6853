// Package cloud logs a program in to a cloud of Kilonova, as its command line does. Connect returns the client of /v1
// together with gophercloud's clients of the OpenStack APIs.
package cloud

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
)

// DefaultAddress is the HTTP address of a development agent.
const DefaultAddress = "http://127.0.0.1:4746"

// machineCloud is the name of the cloud in Options.MachineFile.
const machineCloud = "kilonova-admin"

// Options choose the servers and the credentials. The zero value leaves that to the environment.
type Options struct {
	// Cloud names a cloud in clouds.yaml. Default: $OS_CLOUD, else $OS_AUTH_URL and the other OS_ variables, else the
	// cloud in MachineFile.
	Cloud string
	// Address is the URL of any server, or several with commas between them. Default: $KILONOVA_ADDR, else the cloud's
	// kilonova_addresses, else the host of its auth URL, or with a Keystone that of its Compute API.
	Address string
	// Region is one of a federation. Default: $KILONOVA_REGION, else that of Address, else the cloud's.
	Region string
	// CAFile has the certificate that verifies the servers. Default: $OS_CACERT, else the cloud's.
	CAFile string
	// Insecure accepts any certificate of a server.
	Insecure bool
	// Stale logs in at a server that has no leader, too, and reads as api.Client.Stale does.
	Stale bool
	// AskPassword is called with a prompt if the settings have no password. With nil that is an error.
	AskPassword func(ctx context.Context, prompt string) (string, error)
	// WrapTransport, if set, gets to see each request as it is sent.
	WrapTransport func(http.RoundTripper) http.RoundTripper
	// MachineFile is the clouds.yaml of `kilonova init`. Default: /etc/kilonova/clouds.yaml, and none on Windows.
	MachineFile string
}

func (o Options) address() string { return cmp.Or(o.Address, os.Getenv("KILONOVA_ADDR")) }

func (o Options) region() string { return cmp.Or(o.Region, os.Getenv("KILONOVA_REGION")) }

func (o Options) machineFile() string {
	return cmp.Or(o.MachineFile, pick(runtime.GOOS == "windows", "", "/etc/kilonova/clouds.yaml"))
}

// NamedRegion returns the region in the options, the environment or the cloud's settings, or "".
func (o Options) NamedRegion() string {
	c, err := o.settings()
	if err != nil {
		return o.region()
	}
	return cmp.Or(o.region(), c.get("region_name", "regions"))
}

// settings returns those of the named cloud, else those of the environment.
func (o Options) settings() (*settings, error) {
	environment, err := environmentSettings()
	name := cmp.Or(o.Cloud, os.Getenv("OS_CLOUD"))
	if err != nil || name == "" || (name == "envvars" && environment.get("auth_url") != "") {
		return environment, err
	}
	c, err := readCloud(name, o.cloudsFiles()...)
	if err == nil && c.get("auth_url") == "" && o.address() == "" {
		return nil, c.lacks(pick(len(c.values) == 0, "auth section", "auth_url"))
	}
	return c, err
}

func (o Options) machineSettings() (*settings, error) {
	_, err := os.ReadFile(o.machineFile())
	switch {
	case o.address() != "": // the password of this machine's cloud must not go to another one
		return nil, ErrNoCredentials
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("no credentials: only the user who ran `kilonova init` can read %s (want that "+
			"user, sudo, or $OS_CLOUD with a clouds.yaml of your own)", o.machineFile())
	case err != nil:
		return nil, ErrNoCredentials
	}
	return readCloud(machineCloud, o.machineFile())
}

// MachinePassword returns the administrator's password in MachineFile, or "". The rest of the file may be wrong.
func (o Options) MachinePassword() string {
	c, err := readCloud(machineCloud, o.machineFile())
	if err != nil {
		return ""
	}
	return c.get("password")
}

// servers returns those that the options, the environment or a cloud's settings name, or nil.
func (o Options) servers(c *settings) (*api.Servers, error) {
	named := cmp.Or(o.address(), c.get("kilonova_addresses"))
	if named == "" {
		return nil, nil
	}
	addresses := strings.Fields(strings.ReplaceAll(named, ",", " "))
	if len(addresses) == 1 {
		if _, err := ParseAddress(addresses[0]); err != nil {
			return nil, err
		}
	}
	servers, err := api.NewServers(addresses...)
	if err != nil {
		return nil, &AddressError{err.Error()}
	}
	return servers, nil
}

// ParseAddress parses the URL of a server. Its error is an *AddressError.
func ParseAddress(address string) (*url.URL, error) {
	to, err := url.Parse(address)
	if err != nil || to.Host == "" || (to.Scheme != "http" && to.Scheme != "https") {
		text := fmt.Sprintf("invalid address %q (want a URL, for example %s)", address, DefaultAddress)
		return nil, &AddressError{text}
	}
	return to, nil
}
