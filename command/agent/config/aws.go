package config

import (
	"regexp"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

// EC2 is the ec2 block within server.
type EC2 struct {
	// Servers serve the [EC2 API](aws.md). It needs the built-in Identity, Image, Network and Volume services.
	Enabled *bool `hcl:"enabled,optional" unset:"false, or true with -dev"`
}

// S3 is the s3 block within server.
type S3 struct {
	// Servers serve the [S3 API](object-storage.md). It needs the built-in Identity service.
	Enabled *bool `hcl:"enabled,optional" unset:"false, or true with -dev"`
	// Every request to a host `BUCKET.DOMAIN` is for that bucket. It needs wildcard DNS and a wildcard
	// certificate. The other APIs must not have a name below this domain.
	Domain string `hcl:"domain,optional" unset:"only paths name buckets"`
	// Number of servers that keep the data of an object; 0 means all of them. It is the same on every server.
	Copies int `hcl:"copies,optional" min:"0"`
	// MiB of the disk that objects leave free, if that is more than the [reserve](disk-space.md).
	ReserveMiB int `hcl:"reserve_mib,optional" min:"0" max:"1073741824"`
	// How often a server compares the data of its objects with their checksums, at 64 MiB per second.
	// `0s` means never.
	VerifyInterval time.Duration `hcl:"verify_interval,optional" default:"168h" min:"0s"`
	// Objects and parts in the cluster. Each takes memory on every server. -1 is no limit, as for the next three.
	MaxObjects int `hcl:"max_objects,optional" default:"1000000" min:"-1"`
	// Buckets of each project.
	ProjectBuckets int `hcl:"project_buckets,optional" default:"100" min:"-1"`
	// Objects and parts of each project. [Large records](object-storage.md#limits) count as several.
	ProjectObjects int `hcl:"project_objects,optional" default:"100000" min:"-1"`
	// GiB in the objects and parts of each project.
	ProjectGiB int `hcl:"project_gib,optional" default:"100" min:"-1" max:"1073741824"`
}

// Limits returns the quotas.
func (s *S3) Limits() objects.Limits {
	return objects.Limits{ClusterObjects: int64(s.MaxObjects), Buckets: int64(s.ProjectBuckets),
		Objects: int64(s.ProjectObjects), Bytes: int64(s.ProjectGiB) << 30}
}

var s3DomainForm = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$`)

// awsRegionForm is what Terraform's provider and the SDKs accept.
var awsRegionForm = regexp.MustCompile(`^[a-z]{2,4}(-[a-z]+)+-[0-9]{1,2}$`)

func (r *resolver) aws() {
	s := &r.config.Server
	if !awsRegionForm.MatchString(s.AWSRegion) {
		r.errorf("server.aws_region", `invalid region %q (want the form of AWS's, such as "eu-west-1")`, s.AWSRegion)
	}
	if s.S3.Domain != "" && !s3DomainForm.MatchString(s.S3.Domain) {
		r.errorf("server.s3.domain", `invalid domain %q (want a DNS name in lower case, such as "s3.example.org")`,
			s.S3.Domain)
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
