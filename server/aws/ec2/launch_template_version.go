package ec2

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// maxTemplateBytes limits a version, which every server keeps in memory. AWS's 16 KiB of user data fit.
const maxTemplateBytes = 32 << 10

// findVersion returns a version by its number, $Latest or $Default. "" is the default.
func findVersion(c *call, t *ec2s.Template, name string) (*ec2s.TemplateVersion, error) {
	number, err := strconv.ParseInt(name, 10, 64)
	switch name {
	case "$Latest":
		return t.Latest(c.state()), nil
	case "$Default", "":
		number = t.Default
	default:
		if err != nil {
			return nil, invalid("Invalid version %q (want a number, $Latest or $Default).", name)
		}
	}
	if v := t.Version(c.state(), number); v != nil {
		return v, nil
	}
	return nil, refuse("InvalidLaunchTemplateId.VersionNotFound", "Could not find the specified version %s for the "+
		"launch template with ID %s.", name, launchTemplates.id(t))
}

// versionInput has the parameters of a new version.
type versionInput struct {
	VersionDescription string
	LaunchTemplateData launchData
}

// addTo gives a template a version with the parameters of the request over those of base, which may be nil. As
// in AWS, the resources that it names need not exist yet.
func (in *versionInput) addTo(c *call, t *ec2s.Template, base url.Values) error {
	given := url.Values{}
	for name, values := range c.parameters() { // order-free: a map
		if first, rest, _ := strings.Cut(name, "."); strings.EqualFold(first, "LaunchTemplateData") && rest != "" {
			given[rest] = values
		}
	}
	stored := withoutEmpty(overlay(base, given)).Encode()
	if len(stored) > maxTemplateBytes {
		return invalid("The data of a launch template has at most %d KiB.", maxTemplateBytes>>10)
	}
	data := &in.LaunchTemplateData
	_, err := decodeUserData(data.UserData)
	for _, s := range data.TagSpecification {
		_, tagErr := tagValues(s.Tag)
		err = cmp.Or(err, tagErr)
	}
	if err := cmp.Or(err, checkDescription(in.VersionDescription),
		data.MetadataOptions.apply(&instances.MetadataOptions{}),
		data.TagSpecification.check("instance", "volume", "network-interface")); err != nil {
		return err
	}
	_, err = ec2s.TemplateAdd.Propose(c.ctx, c.Core, &ec2s.TemplateAddRequest{Name: t.Name,
		Version: ec2s.TemplateVersion{TemplateID: t.ID, Number: t.Last + 1, ProjectID: c.project,
			Description: in.VersionDescription, Parameters: []byte(stored), UserID: c.caller.UserID,
			CreatedAt: c.now()}})
	return err
}

// versionName names a version in an answer.
type versionName struct {
	ID     string `xml:"launchTemplateId"`
	Name   string `xml:"launchTemplateName"`
	Number int64  `xml:"versionNumber"`
}

type versionView struct {
	versionName
	Description string       `xml:"versionDescription,omitempty"`
	CreateTime  string       `xml:"createTime" filter:"create-time"`
	CreatedBy   string       `xml:"createdBy"`
	Default     bool         `xml:"defaultVersion" filter:"is-default-version"`
	Data        templateData `xml:"launchTemplateData" filter:"-"`
	ImageID     string       `xml:"-" filter:"image-id"`
	Type        string       `xml:"-" filter:"instance-type"`
	Tokens      string       `xml:"-" filter:"http-tokens"`
	Endpoint    string       `xml:"-" filter:"http-endpoint,http-protocol-ipv4"`
}

func viewVersion(c *call, t *ec2s.Template, v *ec2s.TemplateVersion) versionView {
	params := storedParameters(v)
	if !c.caller.Can(ruleUserData, policy.Target{ProjectID: v.ProjectID, UserID: v.UserID}) {
		maps.DeleteFunc(params, func(name string, _ []string) bool { return strings.EqualFold(name, "UserData") })
	}
	return versionView{versionName{launchTemplates.id(t), t.Name, v.Number}, v.Description, timestamp(v.CreatedAt),
		creatorARN(c, v.UserID), v.Number == t.Default, templateData{params: params}, params.Get("ImageId"),
		params.Get("InstanceType"), params.Get("MetadataOptions.HttpTokens"),
		params.Get("MetadataOptions.HttpEndpoint")}
}

type createVersionInput struct {
	templateRef
	SourceVersion string
	ResolveAlias  bool `only:"false"`
	versionInput
}

// createVersion returns the number of the version.
func createVersion(c *call, in *createVersionInput) ([]string, error) {
	t, err := in.find(c)
	if err != nil {
		return nil, err
	}
	var base url.Values
	if in.SourceVersion != "" {
		source, err := findVersion(c, t, in.SourceVersion)
		if err != nil {
			return nil, err
		}
		base = storedParameters(source)
	}
	return []string{strconv.FormatInt(t.Last+1, 10)}, in.addTo(c, t, base)
}

type versionAnswer struct {
	Version versionView `xml:"launchTemplateVersion"`
}

func showVersion(c *call, in *createVersionInput, numbers []string) (out versionAnswer, _ error) {
	t, err := in.find(c)
	if err != nil {
		return out, err
	}
	v, err := findVersion(c, t, numbers[0])
	if err != nil {
		return out, err
	}
	return versionAnswer{viewVersion(c, t, v)}, nil
}

type versionList struct {
	Versions []versionView `xml:"launchTemplateVersionSet>item"`
	paged
}

func describeVersions(c *call, in *struct {
	listing
	templateRef
	LaunchTemplateVersion  []string
	MinVersion, MaxVersion int64
	ResolveAlias           bool `only:"false"`
}) (out versionList, err error) {
	templates := launchTemplates.list(c)
	if in.templateRef != (templateRef{}) || len(in.LaunchTemplateVersion) == 0 ||
		slices.ContainsFunc(in.LaunchTemplateVersion, func(name string) bool { return !strings.HasPrefix(name, "$") }) {
		t, err := in.find(c)
		if err != nil {
			return out, err
		}
		templates = []*ec2s.Template{t}
	}
	type version struct {
		t *ec2s.Template
		v *ec2s.TemplateVersion
	}
	var all []version
	for _, t := range templates {
		asked := map[int64]bool{}
		for _, name := range in.LaunchTemplateVersion {
			v, err := findVersion(c, t, name)
			if err != nil {
				return out, err
			}
			asked[v.Number] = true
		}
		for v := range t.Versions(c.state()) {
			if (len(asked) == 0 || asked[v.Number]) && v.Number >= in.MinVersion &&
				v.Number <= cmp.Or(in.MaxVersion, t.Last) {
				all = append(all, version{t, v})
			}
		}
	}
	in.anyPageSize = true
	out.Versions, out.paged, err = page(in.listing, all,
		func(v version) string { return fmt.Sprintf("%s %019d", v.t.ID, math.MaxInt64-v.v.Number) }, // newest first
		func(v version) versionView { return viewVersion(c, v.t, v.v) })
	return out, err
}

type keptVersion struct {
	versionName
	Code    string `xml:"responseError>code"`
	Message string `xml:"responseError>message"`
}

type deletedVersions struct {
	Deleted []versionName `xml:"successfullyDeletedLaunchTemplateVersionSet>item"`
	Kept    []keptVersion `xml:"unsuccessfullyDeletedLaunchTemplateVersionSet>item"`
}

func deleteVersions(c *call, in *struct {
	templateRef
	LaunchTemplateVersion []int64 `form:",required"`
}) (out deletedVersions, _ error) {
	t, err := in.find(c)
	if err != nil {
		return out, err
	}
	req := &ec2s.TemplateChangeRequest{ID: t.ID}
	for _, number := range slices.Compact(slices.Sorted(slices.Values(in.LaunchTemplateVersion))) {
		switch name := (versionName{launchTemplates.id(t), t.Name, number}); {
		case t.Version(c.state(), number) == nil:
			out.Kept = append(out.Kept, keptVersion{name, "launchTemplateVersionDoesNotExist",
				"The launch template version does not exist."})
		case number == t.Default:
			out.Kept = append(out.Kept, keptVersion{name, "unexpectedError", "The default version cannot be deleted."})
		default:
			out.Deleted, req.Remove = append(out.Deleted, name), append(req.Remove, number)
		}
	}
	_, err = ec2s.TemplateChange.Propose(c.ctx, c.Core, req)
	return out, err
}

func init() {
	create("CreateLaunchTemplateVersion", ruleWrite, createVersion, showVersion)
	read("DescribeLaunchTemplateVersions", ruleRead, describeVersions).
		differs("The user data is left out without the rule `ec2:user_data`.")
	write("DeleteLaunchTemplateVersions", ruleWrite, deleteVersions)
}
