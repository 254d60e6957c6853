package guestdata

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ec2Versions are the versions of the EC2 layout. Their order is that of their text, too.
var ec2Versions = []string{"1.0", "2007-01-19", "2007-03-01", "2007-08-29", "2007-10-10", "2007-12-15", "2008-02-01",
	"2008-09-01", "2009-04-04", firstVPC, "2018-09-24", "2021-03-23"}

// driveEC2 is the only dated version on the config drive.
const driveEC2 = "2009-04-04"

// directory is a part of the EC2 tree. Its values are directories, texts, numbers, lists of texts,
// and bytes.
type directory map[string]any

// findEC2 returns the page at a path of the EC2 layout, or nil.
func (g *Guest) findEC2(names []string) *Page {
	if len(names) == 0 {
		return list(append(slices.Clone(ec2Versions), latest))
	}
	version := names[0] // latest sorts after all dates
	if version != latest && !slices.Contains(ec2Versions, version) {
		return nil
	}
	root := directory{"meta-data": g.ec2MetaData(version)}
	if version >= firstVPC {
		g.addVPC(root, version)
	}
	if len(g.UserData) > 0 {
		root["user-data"] = g.UserData
	}
	if slices.Equal(names[1:], []string{"meta-data", "public-keys"}) && g.Key != nil {
		return text("0=" + g.Key.Name) // not "0/" as any other directory
	}
	var found any = root
	for _, name := range names[1:] {
		parent, isDirectory := found.(directory)
		if !isDirectory {
			return nil
		}
		child, exists := parent[name]
		if !exists {
			return nil
		}
		found = child
	}
	return ec2Page(found)
}

// ec2Page returns the text form of a part of the EC2 tree.
func ec2Page(v any) *Page {
	switch v := v.(type) {
	case directory:
		var names []string
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if _, isDirectory := v[name].(directory); isDirectory {
				name += "/"
			}
			names = append(names, name)
		}
		return list(names)
	case []string:
		return list(v)
	case []byte:
		return &Page{ContentType: typeText, Body: v}
	case int:
		return text(strconv.Itoa(v))
	}
	return text(v.(string))
}

// ec2MetaData returns the directory meta-data of a version.
func (g *Guest) ec2MetaData(version string) directory {
	d := directory{
		"ami-id":            ec2ImageID("ami", g.ImageID),
		"ami-launch-index":  g.LaunchIndex,
		"ami-manifest-path": "FIXME", // as in Nova
		"hostname":          g.fqdn(),
		"instance-id":       fmt.Sprintf("i-%08x", g.Num),
		"local-ipv4":        g.localIPv4(),
		"reservation-id":    g.ReservationID,
		"security-groups":   append([]string{}, g.SecurityGroups...), // [] instead of null
	}
	if g.Key != nil {
		d["public-keys"] = directory{"0": directory{"openssh-key": g.Key.Data}}
	}
	if version >= "2007-01-19" {
		d["local-hostname"], d["public-hostname"], d["public-ipv4"] = g.fqdn(), g.fqdn(), g.publicIPv4()
	}
	if version >= "2007-08-29" {
		d["instance-type"] = g.FlavorName
	}
	if version >= "2007-12-15" {
		d["block-device-mapping"] = g.Disks.mapping()
		if g.KernelID != "" {
			d["kernel-id"] = ec2ImageID("aki", g.KernelID)
		}
		if g.RamdiskID != "" {
			d["ramdisk-id"] = ec2ImageID("ari", g.RamdiskID)
		}
	}
	if version >= "2008-02-01" {
		d["placement"] = directory{"availability-zone": g.Zone}
	}
	if version >= "2008-09-01" {
		d["instance-action"] = "none"
	}
	return d
}

// ec2ImageID returns the EC2 form of an image id: its first eight digits. No table is needed, and
// the images with these first digits are easy to find.
func ec2ImageID(kind string, id structs.ImageID) string {
	digits := strings.ReplaceAll(string(id), "-", "")
	if len(digits) < 8 {
		digits = "00000000"
	}
	return kind + "-" + digits[:8]
}

func (d *Disks) mapping() directory {
	m := directory{"ami": strings.TrimPrefix(d.Root, "/dev/"), "root": d.Root}
	for i, name := range d.Ephemeral {
		m["ephemeral"+strconv.Itoa(i)] = name
	}
	if d.Swap != "" {
		m["swap"] = d.Swap
	}
	for i, name := range d.Volumes {
		m["ebs"+strconv.Itoa(i)] = name
	}
	return m
}
