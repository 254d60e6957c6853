package command

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"

	"github.com/gophercloud/gophercloud/v2/openstack/config/clouds"
	"go.yaml.in/yaml/v3"

	"github.com/kilonova-cloud/kilonova/command/setup"
)

// machineClouds is the clouds.yaml of `kilonova init`. Tests change it.
var machineClouds = setup.Dir + "/clouds.yaml"

// cloudsFiles returns the paths to look for a clouds.yaml at, in this order: those of
// openstackclient, the data directory of an agent on this machine, where a development agent
// writes one, and machineClouds.
func cloudsFiles() []string {
	if file := os.Getenv("OS_CLIENT_CONFIG_FILE"); file != "" {
		return []string{file}
	}
	files := []string{"clouds.yaml"}
	if dir := os.Getenv("KILONOVA_DATA_DIR"); dir != "" {
		files = append(files, filepath.Join(dir, "clouds.yaml"))
	}
	if dir, err := os.UserHomeDir(); err == nil {
		files = append(files, filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(dir, ".config")),
			"openstack", "clouds.yaml"))
	}
	if runtime.GOOS == "windows" { // every user could create the next two there
		return files
	}
	return append(files, "/etc/openstack/clouds.yaml", machineClouds)
}

// cloudsOfEnvironment returns a clouds.yaml with the variables of openrc files. JSON is valid YAML.
func cloudsOfEnvironment() *bytes.Reader {
	env := os.Getenv
	auth := clouds.AuthInfo{
		AuthURL: env("OS_AUTH_URL"), Token: env("OS_TOKEN"), Username: env("OS_USERNAME"), UserID: env("OS_USER_ID"),
		Password:    env("OS_PASSWORD"),
		ProjectName: env("OS_PROJECT_NAME"), ProjectID: env("OS_PROJECT_ID"), SystemScope: env("OS_SYSTEM_SCOPE"),
		UserDomainName: env("OS_USER_DOMAIN_NAME"), UserDomainID: env("OS_USER_DOMAIN_ID"),
		ProjectDomainName: env("OS_PROJECT_DOMAIN_NAME"), ProjectDomainID: env("OS_PROJECT_DOMAIN_ID"),
		DomainName: env("OS_DOMAIN_NAME"), DomainID: env("OS_DOMAIN_ID"),
		ApplicationCredentialID:     env("OS_APPLICATION_CREDENTIAL_ID"),
		ApplicationCredentialName:   env("OS_APPLICATION_CREDENTIAL_NAME"),
		ApplicationCredentialSecret: env("OS_APPLICATION_CREDENTIAL_SECRET"),
	}
	text, _ := json.Marshal(clouds.Clouds{
		Clouds: map[string]clouds.Cloud{"environment": {AuthInfo: &auth, RegionName: env("OS_REGION_NAME")}}})
	return bytes.NewReader(text)
}

// readCloud returns a cloud of the first file that exists. The library does not return all of it, for
// example the cacert.
func readCloud(name string, files ...string) (cloud clouds.Cloud, found bool) {
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil {
			var all clouds.Clouds
			_ = yaml.Unmarshal(text, &all) // the login reports a malformed file
			cloud, found = all.Clouds[name]
			break
		}
	}
	return cloud, found
}
