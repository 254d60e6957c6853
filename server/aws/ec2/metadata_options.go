package ec2

import (
	"cmp"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

type metadataOptionsInput struct {
	HTTPTokens, HTTPEndpoint, InstanceMetadataTags string
	HTTPPutResponseHopLimit                        *int
	HttpProtocolIpv6                               string
}

// apply changes the options that the request has.
func (in *metadataOptionsInput) apply(o *instances.MetadataOptions) error {
	set := func(option *bool, name, value, off, on string) error {
		switch value {
		case "":
		case off, on:
			*option = value == on
		default:
			return invalid("Invalid value %q for %s (want %s or %s).", value, name, off, on)
		}
		return nil
	}
	if limit := in.HTTPPutResponseHopLimit; limit != nil {
		if o.HopLimit = *limit; *limit < 1 || *limit > 64 {
			return invalid("Invalid value %d for HttpPutResponseHopLimit (want 1 to 64).", *limit)
		}
	}
	return cmp.Or(set(&o.TokensRequired, "HttpTokens", in.HTTPTokens, "optional", "required"),
		set(&o.Disabled, "HttpEndpoint", in.HTTPEndpoint, "enabled", "disabled"),
		set(&o.NoIPv6, "HttpProtocolIpv6", in.HttpProtocolIpv6, "enabled", "disabled"),
		set(&o.Tags, "InstanceMetadataTags", in.InstanceMetadataTags, "disabled", "enabled"))
}

type metadataOptionsView struct {
	State    string `xml:"state" filter:"metadata-options.state"`
	Tokens   string `xml:"httpTokens" filter:"metadata-options.http-tokens"`
	HopLimit int    `xml:"httpPutResponseHopLimit" filter:"metadata-options.http-put-response-hop-limit"`
	Endpoint string `xml:"httpEndpoint" filter:"metadata-options.http-endpoint,metadata-options.http-protocol-ipv4"`
	IPv6     string `xml:"httpProtocolIpv6" filter:"metadata-options.http-protocol-ipv6"`
	Tags     string `xml:"instanceMetadataTags" filter:"metadata-options.instance-metadata-tags"`
}

func viewMetadataOptions(o instances.MetadataOptions) metadataOptionsView {
	enabled := map[bool]string{true: "enabled", false: "disabled"}
	return metadataOptionsView{State: "applied", HopLimit: cmp.Or(o.HopLimit, 64), Endpoint: enabled[!o.Disabled],
		Tokens: map[bool]string{true: "required", false: "optional"}[o.TokensRequired], IPv6: enabled[!o.NoIPv6],
		Tags: enabled[o.Tags]}
}

type metadataOptionsAnswer struct {
	ID      string              `xml:"instanceId"`
	Options metadataOptionsView `xml:"instanceMetadataOptions"`
}

type modifyMetadataInput struct {
	InstanceID string `form:",required"`
	metadataOptionsInput
}

func modifyMetadataOptions(c *call, in *modifyMetadataInput) (out metadataOptionsAnswer, _ error) {
	ins, err := liveInstance(c, in.InstanceID)
	if err != nil {
		return out, err
	}
	o := ins.GuestOptions()
	if err := in.apply(&o); err != nil {
		return out, err
	}
	return metadataOptionsAnswer{in.InstanceID, viewMetadataOptions(o)},
		c.Compute.SetMetadataOptions(c.ctx, c.caller, ins.ID, o)
}

func init() {
	write("ModifyInstanceMetadataOptions", compute.RuleUpdate, modifyMetadataOptions).
		on(structs.KindConflict, "IncorrectInstanceState").
		differs("The IPv6 address of the service is `fe80::a9fe:a9fe`. Instances from the Compute API begin with " +
			"`HttpProtocolIpv6` enabled.")
}
