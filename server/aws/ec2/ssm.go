package ec2

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// This file has the part of Systems Manager by which tools find an image: a parameter is the name of an image, and
// its value is the image's id.

const (
	ssmType = "application/x-amz-json-1.1"
	// amazonLinux begins the parameters that tools read by default, even if they are given an image.
	amazonLinux = "/aws/service/ami-amazon-linux-latest/"
	// resolveSSM begins an ImageId that is the name of a parameter.
	resolveSSM = "resolve:ssm:"
)

// parameterImage returns the image of a parameter's name or ARN, or nil.
func parameterImage(c *call, name string) *images.Image {
	if path, isARN := strings.CutPrefix(name, parameterARN(c, "")); isARN {
		return cmp.Or(namedImage(c, path), namedImage(c, "/"+path))
	}
	return namedImage(c, name)
}

func parameterARN(c *call, name string) string {
	return "arn:aws:ssm:" + c.Region + ":" + c.account() + ":parameter/" + strings.TrimPrefix(name, "/")
}

// namedImage returns the image of a name, or nil. Of several it prefers the project's own, then a public one, and
// then the newest. An accepted share comes last, because its owner can rename it at any time.
func namedImage(c *call, name string) *images.Image {
	name, isDefault := strings.CutPrefix(name, amazonLinux)
	architecture := "x86_64"
	if strings.Contains(name, "arm64") {
		architecture = "arm64"
	}
	all := slices.DeleteFunc(amis.list(c), func(img *images.Image) bool {
		return !new(describeImagesInput).lists(c, img) || img.Hidden || imageState(c, img) != "available"
	})
	slices.SortFunc(all, func(a, b *images.Image) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	var own, public, shared, substitute *images.Image
	for _, img := range all {
		switch {
		case img.Name == name && img.ProjectID == c.project:
			own = img
		case img.Name == name && img.Visibility == "public":
			public = img
		case img.Name == name:
			shared = img
		case isDefault && isDistribution(img) && ec2s.Architecture(img.Properties) == architecture:
			// The oldest, because Terraform replaces an instance when the value changes.
			substitute = cmp.Or(substitute, img)
		}
	}
	return cmp.Or(own, public, shared, substitute)
}

// isDistribution reports whether an operator offers the image to all as a system other than Windows. An image of an
// instance inherits os_distro, and has that instance's data.
func isDistribution(img *images.Image) bool {
	p := img.Properties
	isWindows := p["os_type"] == "windows" || p["os_distro"] == "windows"
	return img.Visibility == "public" && p["os_distro"] != "" && !isWindows && p["instance_uuid"] == ""
}

type parameterView struct {
	Name, ARN, Type, DataType, Value string
	Version, LastModifiedDate        int64
}

func viewParameter(c *call, name string, img *images.Image) parameterView {
	return parameterView{Name: name, Type: "String", DataType: "aws:ec2:image", Value: amis.id(img), Version: 1,
		ARN: parameterARN(c, name), LastModifiedDate: img.CreatedAt.Time().Unix()}
}

func noParameter(code, name string) error {
	const missing = "The parameter %q does not exist: no available image has the name %q"
	if short, isDefault := strings.CutPrefix(name, amazonLinux); isDefault {
		return refuse(code, missing+", and no public image of that architecture has os_distro.", name, short)
	}
	return refuse(code, missing+".", name, name)
}

func getParameter(c *call, params url.Values) (any, error) {
	name := params.Get("Name")
	if name == "" {
		return nil, refuse("ValidationException", "The request must contain Name.")
	}
	img := parameterImage(c, name)
	if img == nil {
		return nil, noParameter("ParameterNotFound", name)
	}
	return map[string]any{"Parameter": viewParameter(c, name, img)}, nil
}

func getParameters(c *call, params url.Values) (any, error) {
	names := params["Names"]
	if len(names) < 1 || len(names) > 10 || slices.Contains(names, "") {
		return nil, refuse("ValidationException", "Names must have 1 to 10 names.")
	}
	found, unknown := []parameterView{}, []string{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if img := parameterImage(c, name); img != nil {
			found = append(found, viewParameter(c, name, img))
		} else {
			unknown = append(unknown, name)
		}
	}
	return map[string]any{"Parameters": found, "InvalidParameters": unknown}, nil
}

var ssmActions = map[string]*action{
	"GetParameter":  {rule: image.RuleList, run: getParameter},
	"GetParameters": {rule: image.RuleList, run: getParameters},
}

func ssmService(o *Options) *httpapi.Service {
	s := &httpapi.Service{Name: "ssm", Signed: ssmAPI{o}, FollowsPolicy: true, Errors: jsonProtocol}
	for _, name := range slices.Sorted(maps.Keys(ssmActions)) {
		a := ssmActions[name]
		serve := func(r *httpapi.Request) (any, error) {
			out, err := a.serve(o, r)
			if err != nil {
				return nil, err
			}
			body, err := json.Marshal(out)
			return httpapi.Document{Type: ssmType, Body: body}, err
		}
		s.Routes = append(s.Routes, httpapi.Route{Method: http.MethodGet, Action: name, Rule: a.rule, Handler: serve})
	}
	return s
}

// ssmAPI implements httpapi.Signed.
type ssmAPI struct{ *Options }

func (ssmAPI) Claims(r *http.Request) bool { return aws.ServiceOf(r) == "ssm" }

func (s ssmAPI) Open(r *http.Request) (o httpapi.Opened, _ error) {
	o.Action = strings.TrimPrefix(r.Header.Get("X-Amz-Target"), "AmazonSSM.")
	switch {
	case !s.Enabled:
		return o, errDisabled
	case ssmActions[o.Action] == nil:
		return o, unsupported("Of SSM, Kilonova has only GetParameter and GetParameters, for the ids of images.")
	}
	body, err := readBody(r)
	if err != nil {
		return o, err
	}
	signature, err := aws.V4(r, r.URL.Query(), awssign.Hash(body))
	if err != nil {
		return o, err
	}
	var in struct {
		Name           string
		Names          []string
		WithDecryption bool // no value is encrypted
	}
	if err := json.Unmarshal(body, &in); err != nil {
		return o, refuse("SerializationException", "The body is not the JSON object that %s takes.", o.Action)
	}
	o.Verify = s.Verifier.Verify(r, signature)
	o.Value = url.Values{"Name": {in.Name}, "Names": in.Names}
	return o, nil
}
