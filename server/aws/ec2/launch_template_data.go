package ec2

import (
	"cmp"
	"encoding/xml"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
)

// A version of a launch template keeps the parameters of RunInstances as they were sent. So a template takes
// exactly what RunInstances does, and an answer has only what its author has set.

// parameters returns those of the action. They must not be changed.
func (c *call) parameters() url.Values { return c.request.Opened.(url.Values) }

func storedParameters(v *ec2s.TemplateVersion) url.Values {
	params, _ := url.ParseQuery(string(v.Parameters)) // Encode has written them
	return params
}

// listOf returns the name of the list that a parameter such as SecurityGroupId.2 is part of, or "".
func listOf(parameter string) string {
	name, rest, _ := strings.Cut(parameter, ".")
	if rest == "" || rest[0] < '0' || rest[0] > '9' {
		return ""
	}
	return name
}

// overlay returns the parameters of both. Those of over win, and a list in over replaces all of that in base.
func overlay(base, over url.Values) url.Values {
	unit := func(name string) string { return strings.ToLower(cmp.Or(listOf(name), name)) }
	replaced := map[string]bool{}
	for name := range over { // order-free: a set
		replaced[unit(name)] = true
	}
	both := url.Values{}
	maps.Copy(both, base)
	maps.DeleteFunc(both, func(name string, _ []string) bool { return replaced[unit(name)] })
	maps.Copy(both, over)
	return both
}

// withoutEmpty removes the parameters that say nothing.
func withoutEmpty(params url.Values) url.Values {
	maps.DeleteFunc(params, func(name string, values []string) bool {
		return values[0] == "" && !strings.HasSuffix(name, ".NoDevice") &&
			(listOf(name) != "TagSpecification" || !strings.HasSuffix(name, ".Value"))
	})
	return params
}

// withTemplate returns the parameters of the request over those of its template, and the tags that name the
// template. Mappings are merged by device, and tags by key.
func (in *runInput) withTemplate(c *call) (*launchData, map[string]string, error) {
	t, err := in.LaunchTemplate.find(c)
	if err != nil {
		return nil, nil, err
	}
	v, err := findVersion(c, t, in.LaunchTemplate.Version)
	if err != nil {
		return nil, nil, err
	}
	given := withoutEmpty(maps.Clone(c.parameters()))
	maps.DeleteFunc(given, func(name string, _ []string) bool {
		first, _, _ := strings.Cut(strings.ToLower(name), ".")
		return slices.Contains([]string{"mincount", "maxcount", "launchtemplate", "blockdevicemapping",
			"tagspecification"}, first)
	})
	data := &launchData{}
	if err := decodeForm(overlay(storedParameters(v), given), data); err != nil {
		return nil, nil, err
	}
	data.BlockDeviceMapping = append(slices.DeleteFunc(data.BlockDeviceMapping, func(m mappingInput) bool {
		return slices.ContainsFunc(in.BlockDeviceMapping, func(own mappingInput) bool {
			return sameDevice(own.DeviceName, m.DeviceName) || namesRoot(own.DeviceName) && namesRoot(m.DeviceName)
		})
	}), in.BlockDeviceMapping...)
	for i := range data.TagSpecification {
		s := &data.TagSpecification[i]
		given := in.TagSpecification.of(s.ResourceType)
		s.Tag = slices.DeleteFunc(s.Tag, func(t tag) bool {
			return slices.ContainsFunc(given, func(own tag) bool { return own.Key == t.Key })
		})
	}
	data.TagSpecification = append(data.TagSpecification, in.TagSpecification...)
	return data, map[string]string{"aws:ec2launchtemplate:id": launchTemplates.id(t),
		"aws:ec2launchtemplate:version": strconv.FormatInt(v.Number, 10)}, nil
}

// templateData writes parameters as the elements of an answer.
type templateData struct {
	params url.Values
	nested bool
}

// MarshalXML implements xml.Marshaler. An element has the name of its parameter, and a list also the suffix Set.
func (d templateData) MarshalXML(e *xml.Encoder, start xml.StartElement) error {
	if d.params.Has("") {
		return e.EncodeElement(d.params.Get(""), start)
	}
	parts, lists := map[string]url.Values{}, map[string]bool{}
	for name, values := range d.params { // order-free: sorted below
		first, rest, _ := strings.Cut(name, ".")
		if parts[first] == nil {
			parts[first] = url.Values{}
		}
		parts[first][rest], lists[first] = values, listOf(name) != ""
	}
	err := e.EncodeToken(start)
	byNumber := func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) }
	for _, part := range slices.SortedFunc(maps.Keys(parts), byNumber) {
		name := strings.ToLower(part[:1]) + part[1:]
		switch {
		case start.Name.Local == "groupSet":
			name = "groupId"
		case strings.HasSuffix(start.Name.Local, "Set"):
			name = "item"
		case name == "securityGroupId" && d.nested:
			name = "groupSet"
		case lists[part]:
			name += "Set"
		}
		err = cmp.Or(err, e.EncodeElement(templateData{parts[part], true},
			xml.StartElement{Name: xml.Name{Local: name}}))
	}
	return cmp.Or(err, e.EncodeToken(start.End()))
}
