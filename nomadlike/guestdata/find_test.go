package guestdata

import (
	"encoding/base64"
	"net/netip"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
)

func TestLists(t *testing.T) {
	t.Parallel()
	g := sample()
	ec2 := "1.0 2007-01-19 2007-03-01 2007-08-29 2007-10-10 2007-12-15 2008-02-01 2008-09-01 2009-04-04 " +
		"2016-09-02 2018-09-24 2021-03-23 latest"
	for path, want := range map[string]string{
		"/": ec2, "": ec2, "/ec2": ec2, "//ec2/": ec2,
		"/openstack": "2012-08-10 2013-04-04 2013-10-17 2015-10-15 2016-06-30 2016-10-06 2017-02-22 2018-08-27 " +
			"2020-10-14 2025-04-04 latest",
		"/openstack/2012-08-10": "meta_data.json user_data",
		"/openstack/2013-04-04": "meta_data.json user_data password",
		"/openstack/2013-10-17": "meta_data.json user_data password vendor_data.json",
		"/openstack/2015-10-15": "meta_data.json user_data password vendor_data.json network_data.json",
		"/openstack/latest/": "meta_data.json user_data password vendor_data.json network_data.json " +
			"vendor_data2.json",
		"/latest":                           "dynamic/ meta-data/ user-data",
		"/ec2/latest":                       "dynamic/ meta-data/ user-data",
		"/latest/meta-data/public-keys/":    "0=laptop",
		"/latest/meta-data/public-keys/0":   "openssh-key",
		"/2009-04-04/meta-data/placement/":  "availability-zone",
		"/latest/meta-data/security-groups": "default web",
	} {
		require.Equal(t, strings.Fields(want), strings.Split(body(t, g, path), "\n"), path)
	}
	g.UserData, g.Key = nil, nil
	require.Equal(t, "dynamic/\nmeta-data/", body(t, g, "/latest"))
	require.NotContains(t, body(t, g, "/latest/meta-data"), "public-keys")
	require.NotContains(t, body(t, g, "/openstack/latest"), "user_data")
}

func TestUnknownPaths(t *testing.T) {
	t.Parallel()
	g := sample()
	g.UserData = nil
	for _, path := range []string{"/2010-01-01", "/latest/user-data", "/2009-04-04/dynamic",
		"/latest/meta-data/hostname/x",
		"/latest/meta-data/security-groups/default", "/latest/api/token", "/openstack/2010-01-01/meta_data.json",
		"/openstack/latest/user_data", "/openstack/latest/meta_data.json/x", "/openstack/latest/nothing",
		"/openstack/2012-08-10/password", "/openstack/2013-04-04/vendor_data.json", "/openstack/content",
		"/openstack/content/0002", "/openstack/content/0", "/openstack/content/0000/x", "/ec2/openstack",
		"/openstack/2016-06-30/vendor_data2.json"} {
		require.Nil(t, g.Find(path), path)
	}
}

func TestRootIsTheSameForAllGuests(t *testing.T) {
	t.Parallel()
	require.Equal(t, sample().Find("/"), Root("/"))
	require.NotNil(t, Root("/x/.."))
	require.Nil(t, Root("/latest"))
}

// TestEC2Tree reads the newest version from its root to every leaf, as EC2's clients do.
func TestEC2Tree(t *testing.T) {
	t.Parallel()
	g := sample()
	var tree strings.Builder
	var walk func(path string)
	walk = func(path string) {
		for _, name := range strings.Split(body(t, g, path), "\n") {
			if number, _, isKey := strings.Cut(name, "="); isKey {
				name = number + "/"
			}
			if strings.HasSuffix(name, "/") {
				walk(path + name)
				continue
			}
			tree.WriteString(path + name + ": " + strings.ReplaceAll(body(t, g, path+name), "\n", "|") + "\n")
		}
	}
	walk("/latest/")
	golden(t, "ec2.txt", tree.String())
}

func TestEC2KeysByVersion(t *testing.T) {
	t.Parallel()
	g := sample()
	g.KernelID, g.RamdiskID = "0000000a-1111", "0000000b-1111"
	known := len(strings.Split(body(t, g, "/1.0/meta-data"), "\n"))
	require.Equal(t, 9, known)
	for _, c := range []struct{ version, added string }{
		{"2007-01-19", "local-hostname public-hostname public-ipv4"}, {"2007-03-01", ""},
		{"2007-08-29", "instance-type"},
		{"2007-10-10", ""}, {"2007-12-15", "block-device-mapping/ kernel-id ramdisk-id"}, {"2008-02-01", "placement/"},
		{"2008-09-01", "instance-action"}, {"2009-04-04", ""},
	} {
		names := strings.Split(body(t, g, "/"+c.version+"/meta-data"), "\n")
		require.Subset(t, names, strings.Fields(c.added), c.version)
		known += len(strings.Fields(c.added))
		require.Len(t, names, known, c.version)
	}
	require.Equal(t, "aki-0000000a", body(t, g, "/latest/meta-data/kernel-id"))
	require.Equal(t, "ari-0000000b", body(t, g, "/latest/meta-data/ramdisk-id"))
	g.ImageID = ""
	require.Equal(t, "ami-00000000", body(t, g, "/latest/meta-data/ami-id"))
}

func TestMetaData(t *testing.T) {
	t.Parallel()
	g := sample()
	const path = "/openstack/latest/meta_data.json"
	golden(t, "meta_data.json", pretty(t, g.Find(path).Body, "random_seed"))

	first, second := object(t, g.Find(path).Body), object(t, g.Find(path).Body)
	require.NotEqual(t, first["random_seed"], second["random_seed"])
	seed, err := base64.StdEncoding.DecodeString(first["random_seed"].(string))
	require.NoError(t, err)
	require.Len(t, seed, 512)
}

func TestMetaDataByVersion(t *testing.T) {
	t.Parallel()
	g := sample()
	for _, c := range []struct {
		version string
		fields  int
		devices int
		nic     []string // fields of the second one
	}{
		{"2012-08-10", 9, 0, nil},
		{"2013-04-04", 10, 0, nil}, // random_seed
		{"2013-10-17", 10, 0, nil},
		{"2015-10-15", 11, 0, nil}, // project_id
		{"2016-06-30", 12, 2, nil}, // devices, without the untagged NIC
		{"2016-10-06", 12, 2, nil},
		{"2017-02-22", 12, 3, []string{"type", "bus", "address", "tags", "mac", "vlan"}},
		{"2018-08-27", 12, 3, []string{"type", "bus", "address", "tags", "mac", "vlan", "vf_trusted"}},
		// dedicated_cpus
		{"2020-10-14", 13, 3, []string{"type", "bus", "address", "tags", "mac", "vlan", "vf_trusted"}},
		{"2025-04-04", 13, 4, []string{"type", "bus", "address", "tags", "mac", "vlan", "vf_trusted"}},
	} {
		m := object(t, g.Find("/openstack/"+c.version+"/meta_data.json").Body)
		require.Len(t, m, c.fields, "%s: %v", c.version, m)
		require.NotContains(t, m, "admin_pass")
		if c.devices == 0 {
			require.NotContains(t, m, "devices")
			continue
		}
		devices := m["devices"].([]any)
		require.Len(t, devices, c.devices, c.version)
		if c.nic != nil {
			nic := devices[1].(map[string]any)
			require.Len(t, nic, len(c.nic), c.version)
			for _, name := range c.nic {
				require.Contains(t, nic, name, c.version)
			}
		}
	}
}

func TestMetaDataOfAPlainGuest(t *testing.T) {
	t.Parallel()
	m := object(t, (&Guest{Hostname: "a"}).Find("/openstack/latest/meta_data.json").Body)
	for _, name := range []string{"meta", "files", "public_keys", "keys", "network_config"} {
		require.NotContains(t, m, name)
	}
	require.Equal(t, "a", m["hostname"])
	require.Equal(t, []any{}, m["devices"])
	require.Equal(t, []any{}, m["dedicated_cpus"])
}

func TestOtherFiles(t *testing.T) {
	t.Parallel()
	g := sample()
	require.Equal(t, string(g.UserData), body(t, g, "/openstack/latest/user_data"))
	require.Equal(t, "hello\n", body(t, g, "/openstack/content/0000"))
	require.Equal(t, "", body(t, g, "/openstack/content/0001"))
	require.JSONEq(t, string(g.VendorData), body(t, g, "/openstack/latest/vendor_data.json"))
	require.JSONEq(t, `{"static": {"cloud-init": "#cloud-config"}, "join": {"token": 1}, "broken": {}}`,
		body(t, g, "/openstack/latest/vendor_data2.json"))
	require.Equal(t, "{}", body(t, &Guest{}, "/openstack/latest/vendor_data.json"))
	require.Equal(t, `{"static":{}}`, body(t, &Guest{}, "/openstack/latest/vendor_data2.json"))
	require.True(t, WantsDynamicVendorData("/openstack/latest/vendor_data2.json/"))
	require.False(t, WantsDynamicVendorData("/openstack/latest/vendor_data.json"))
	require.JSONEq(t, `{"project-id": "b0be2f4ce8f84b2a9d2d8e4f6f8f9a11", "hostname": "web-1", "boot-roles": "",
		"instance-id": "5dbb08ee-6a35-4d4a-9b6e-a9c9bd6c6ff1", "image-id": "70a599e0-31e7-49b7-b260-868f441e862b",
		"user-data": "I2Nsb3VkLWNvbmZpZwpwYWNrYWdlczogW25naW54XQo=", "metadata": {"role": "web"}}`,
		string(g.VendorRequest()))
}

func TestContentTypes(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]string{"/": typeText, "/latest/meta-data/hostname": typeText,
		"/latest/user-data": typeText, "/openstack": typeText, "/openstack/latest/user_data": typeText,
		"/openstack/latest/password": typeText, "/openstack/latest/network_data.json": typeText,
		"/openstack/latest/meta_data.json": typeJSON, "/openstack/latest/vendor_data.json": typeJSON,
		"/openstack/latest/vendor_data2.json": typeJSON} {
		require.Equal(t, want, sample().Find(path).ContentType, path)
	}
}

// TestDrive compares the config drive with the metadata service.
func TestDrive(t *testing.T) {
	t.Parallel()
	g := sample()
	paths := map[string]bool{}
	for _, f := range g.Drive() {
		require.False(t, paths[f.Path], "%s exists twice", f.Path)
		paths[f.Path] = true
		switch {
		case strings.HasSuffix(f.Path, "/meta_data.json"):
			require.Equal(t, g.AdminPassword, object(t, f.Body)["admin_pass"])
			if strings.Contains(f.Path, folsom) { // has no seed
				require.Equal(t, pretty(t, g.Find(f.Path).Body), pretty(t, f.Body, "admin_pass"))
				continue
			}
			require.Equal(t, pretty(t, g.Find(f.Path).Body, "random_seed"),
				pretty(t, f.Body, "random_seed", "admin_pass"), f.Path)
		case strings.HasSuffix(f.Path, "/meta-data.json"):
			golden(t, "ec2-meta-data.json", pretty(t, f.Body))
		default:
			require.Equal(t, body(t, g, f.Path), string(f.Body), f.Path)
		}
	}
	for _, version := range append([]string{latest}, openStackVersions...) {
		for _, name := range strings.Split(body(t, g, "/openstack/"+version), "\n") {
			require.Equal(t, name != "password", paths["openstack/"+version+"/"+name], version+" "+name)
			delete(paths, "openstack/"+version+"/"+name)
		}
	}
	require.Equal(t, map[string]bool{"ec2/2009-04-04/meta-data.json": true, "ec2/2009-04-04/user-data": true,
		"ec2/latest/meta-data.json": true, "ec2/latest/user-data": true,
		"openstack/content/0000": true, "openstack/content/0001": true}, paths)
}

func FuzzFind(f *testing.F) {
	for _, path := range []string{"/", "/latest/meta-data/public-keys/0/openssh-key",
		"/openstack/latest/meta_data.json",
		"/openstack/content/0000", "openstack/../ec2//latest/./user-data/", "/%2e%2e/\x00"} {
		f.Add(path)
	}
	g := sample()
	f.Fuzz(func(t *testing.T, path string) {
		WantsDynamicVendorData(path)
		p, root := g.Find(path), Root(path)
		if root != nil {
			require.Equal(t, root, p)
		}
		if p != nil {
			require.NotEmpty(t, p.ContentType)
			require.NotContains(t, string(p.Body), g.AdminPassword)
			require.NotNil(t, g.Find(path+"/"), "a slash at the end changes nothing")
		}
	})
}

func TestVersionsWithInterfaces(t *testing.T) {
	t.Parallel()
	const mac = "fa:16:3e:00:00:01"
	g := &Guest{Num: 10, ImageID: "01234567-89ab-cdef-0123-456789abcdef", Interfaces: []Interface{{MAC: mac,
		FixedIPs: []networks.FixedIP{{SubnetID: "s", Address: netip.MustParseAddr("10.0.0.5")}},
		Subnets:  []networks.Subnet{{ID: "s", CIDR: netip.MustParsePrefix("10.0.0.0/24")}}}},
		EC2: EC2{Region: "us-east-1", ImageID: "ami-0123456789abcdef0",
			Tags:       map[string]string{"Name": "a", "b/c": "d"},
			Interfaces: map[string]EC2Interface{mac: {VPC: "vpc-1"}}}}
	require.Nil(t, g.Find("/latest/meta-data/tags/instance"))
	g.Options.Tags = true
	const nic = "2016-09-02/meta-data/network/interfaces/macs/" + mac + "/"
	for path, want := range map[string]string{"latest/meta-data/ami-id": "ami-01234567", "latest/meta-data/mac": mac,
		"2021-03-23/meta-data/ami-id": g.EC2.ImageID, "latest/meta-data/tags/instance": "Name",
		"2018-09-24/meta-data/placement/region": "us-east-1", nic + "device-number": "0", nic + "vpc-id": "vpc-1",
		nic + "local-ipv4s": "10.0.0.5", nic + "subnet-ipv4-cidr-block": "10.0.0.0/24"} {
		require.Equal(t, want, string(g.Find(path).Body), path)
	}
	require.Contains(t, string(g.Find("latest/dynamic/instance-identity/document").Body), `"instanceId": "i-0000000a"`)
	require.Nil(t, g.Find("2009-04-04/meta-data/mac"))
}
