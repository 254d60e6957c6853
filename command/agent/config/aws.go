package config

import "regexp"

// EC2 is the ec2 block within server.
type EC2 struct {
	// Servers serve the [EC2 API](aws.md). It needs the built-in Identity, Image, Network and Volume services.
	Enabled *bool `hcl:"enabled,optional" unset:"false, or true with -dev"`
}

// S3 is the s3 block within server.
type S3 struct {
	// Servers serve the [S3 API](aws.md). It needs the built-in Identity service.
	Enabled *bool `hcl:"enabled,optional" unset:"false, or true with -dev"`
}

// awsRegionForm is what Terraform's provider and the SDKs accept.
var awsRegionForm = regexp.MustCompile(`^[a-z]{2,4}(-[a-z]+)+-[0-9]{1,2}$`)

func (r *resolver) aws() {
	s := &r.config.Server
	if !awsRegionForm.MatchString(s.AWSRegion) {
		r.errorf("server.aws_region", `invalid region %q (want the form of AWS's, such as "eu-west-1")`, s.AWSRegion)
	}
	enable := func(path string, enabled **bool, possible bool, needs string) {
		if *enabled == nil {
			*enabled = new(r.config.Dev && possible)
		} else if **enabled && !possible {
			r.errorf(path, `cannot be true (want the mode "builtin" in %s)`, needs)
		}
	}
	users := s.Identity.Mode == "builtin"
	enable("server.s3.enabled", &s.S3.Enabled, users, "server.identity")
	enable("server.ec2.enabled", &s.EC2.Enabled, users && s.Image.Mode == "builtin" && s.Network.Mode == "builtin" &&
		s.Volume.Mode == "builtin", "server.identity, image, network and volume")
}

// ServesEC2 reports whether the EC2 API is on.
func (s *Server) ServesEC2() bool { return s.EC2.Enabled != nil && *s.EC2.Enabled }

// ServesS3 reports whether the S3 API is on.
func (s *Server) ServesS3() bool { return s.S3.Enabled != nil && *s.S3.Enabled }
