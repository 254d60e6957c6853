package ec2

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var launchTemplates = newKind(kind[ec2s.Template]{prefix: "lt", resourceType: "launch-template",
	errorName: "LaunchTemplateId", table: "ec2_launch_templates",
	uuid:    func(t *ec2s.Template) string { return t.ID },
	all:     func(c *call) iter.Seq[*ec2s.Template] { return ec2s.Templates(c.state(), c.project) },
	visible: func(c *call, t *ec2s.Template) bool { return t.ProjectID == c.project }})

// templateRef has the parameters that name a launch template.
type templateRef struct{ LaunchTemplateID, LaunchTemplateName string }

func (r templateRef) find(c *call) (*ec2s.Template, error) {
	switch {
	case r == templateRef{}:
		return nil, missing("LaunchTemplateId or LaunchTemplateName")
	case r.LaunchTemplateName == "":
		return launchTemplates.find(c, r.LaunchTemplateID)
	case r.LaunchTemplateID != "":
		return nil, combination("Either provide launch template ID or launch template name.")
	}
	if t := ec2s.TemplateByName(c.state(), c.project, r.LaunchTemplateName); t != nil {
		return t, nil
	}
	return nil, refuse("InvalidLaunchTemplateName.NotFoundException", "The specified launch template, with template "+
		"name %s, does not exist.", r.LaunchTemplateName)
}

func creatorARN(c *call, user structs.UserID) string {
	name := string(user)
	if u := identities.GetUser(c.state(), user); u != nil {
		name = u.Name
	}
	return "arn:aws:iam::" + c.account() + ":user/" + name
}

type templateView struct {
	ID         string `xml:"launchTemplateId"`
	Name       string `xml:"launchTemplateName" filter:"launch-template-name"`
	CreateTime string `xml:"createTime" filter:"create-time"`
	CreatedBy  string `xml:"createdBy"`
	Default    int64  `xml:"defaultVersionNumber"`
	Latest     int64  `xml:"latestVersionNumber"`
	tagged
}

func viewTemplate(c *call, t *ec2s.Template) templateView {
	return templateView{launchTemplates.id(t), t.Name, timestamp(t.CreatedAt), creatorARN(c, t.UserID), t.Default,
		t.Latest(c.state()).Number, launchTemplates.tagsOf(c, t)}
}

type templateAnswer struct {
	Template templateView `xml:"launchTemplate"`
}

func answerTemplate(c *call, t *ec2s.Template) templateAnswer {
	return templateAnswer{viewTemplate(c, t)}
}

type createTemplateInput struct {
	LaunchTemplateName string `form:",required"`
	TagSpecification   tagSpecifications
	versionInput
}

var templateNameForm = lazyregexp.New(`^[a-zA-Z0-9().\-/_]{3,128}$`)

func createTemplate(c *call, in *createTemplateInput) ([]string, error) {
	if !templateNameForm.MatchString(in.LaunchTemplateName) {
		return nil, refuse("InvalidLaunchTemplateName.MalformedException", "A launch template name must be between 3 "+
			"and 128 characters, and may contain letters, numbers and ().-/_")
	}
	t := &ec2s.Template{ID: nomadlike.NewUUID(), Name: in.LaunchTemplateName}
	if err := in.addTo(c, t, nil); err != nil {
		return nil, err
	}
	return launchTemplates.created(c, t, in.TagSpecification)
}

func modifyTemplate(c *call, in *struct {
	templateRef
	SetDefaultVersion string
}) (out templateAnswer, _ error) {
	t, err := in.find(c)
	if err != nil {
		return out, err
	}
	v, err := findVersion(c, t, in.SetDefaultVersion)
	if err != nil {
		return out, err
	}
	out = answerTemplate(c, t)
	out.Template.Default = v.Number
	_, err = ec2s.TemplateChange.Propose(c.ctx, c.Core, &ec2s.TemplateChangeRequest{ID: t.ID, Default: v.Number})
	return out, err
}

func deleteTemplate(c *call, in *templateRef) (out templateAnswer, _ error) {
	t, err := in.find(c)
	if err == nil {
		out = answerTemplate(c, t)
		_, err = ec2s.TemplateChange.Propose(c.ctx, c.Core, &ec2s.TemplateChangeRequest{ID: t.ID, Delete: true})
	}
	return out, err
}

type templateList struct {
	Templates []templateView `xml:"launchTemplates>item"`
	paged
}

func describeTemplates(c *call, in *struct {
	listing
	LaunchTemplateID, LaunchTemplateName []string
}) (out templateList, err error) {
	for _, name := range in.LaunchTemplateName {
		t, err := templateRef{LaunchTemplateName: name}.find(c)
		if err != nil {
			return out, err
		}
		in.LaunchTemplateID = append(in.LaunchTemplateID, launchTemplates.id(t))
	}
	in.anyPageSize = true
	out.Templates, out.paged, err = describe(c, launchTemplates, in.LaunchTemplateID, in.listing, viewTemplate)
	return out, err
}

func init() {
	create("CreateLaunchTemplate", ruleWrite, createTemplate,
		showCreated[createTemplateInput](launchTemplates, answerTemplate)).
		differs("The templates of a project have at most 1000 versions together, of 32 KiB each.")
	write("ModifyLaunchTemplate", ruleWrite, modifyTemplate)
	write("DeleteLaunchTemplate", ruleWrite, deleteTemplate)
	read("DescribeLaunchTemplates", ruleRead, describeTemplates)
}
