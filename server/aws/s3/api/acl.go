package api

import (
	"net/http"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func init() {
	const note = "A grantee is the id of a project, or `AllUsers` with `READ`. The bucket's project keeps full control."
	define("GetBucketAcl", "GET /BUCKET?acl", s3.RuleRead, func(c *call) (any, error) {
		b, err := c.bucket(s3.ReadACL)
		if err != nil {
			return nil, err
		}
		return viewACL(b, b.Grants), nil
	})
	define("PutBucketAcl", "PUT /BUCKET?acl", s3.RuleManage, func(c *call) (any, error) {
		b, err := c.bucket(s3.WriteACL)
		if err != nil {
			return nil, err
		}
		return c.putACL(b, func(grants []objects.Grant) error {
			return c.s3.SetBucketGrants(c.Context(), c.Caller, c.Bucket, grants)
		})
	}).differs(note)
	define("GetObjectAcl", "GET /BUCKET/KEY?acl", s3.RuleRead, func(c *call) (any, error) {
		o, err := c.s3.Object(c.Context(), c.Caller, s3.ReadACL, c.Path)
		if err != nil {
			return nil, err
		}
		c.setVersion(o.Version())
		return viewACL(o.Bucket, o.Grants), nil
	}).versioned()
	define("PutObjectAcl", "PUT /BUCKET/KEY?acl", s3.RuleManage, func(c *call) (any, error) {
		o, err := c.s3.Object(c.Context(), c.Caller, s3.WriteACL, c.Path)
		if err != nil {
			return nil, err
		}
		return c.putACL(o.Bucket, func(grants []objects.Grant) error {
			version, err := c.s3.SetGrants(c.Context(), c.Caller, c.Path, grants)
			c.setVersion(version)
			return err
		})
	}).versioned().differs(note)
}

const allUsers = "http://acs.amazonaws.com/groups/global/AllUsers"

// handOver is the canned ACL with which a writer leaves an object to the bucket's project.
const handOver = "bucket-owner-full-control"

var (
	cannedACLs = choiceOf("private public-read "+handOver,
		"public-read-write authenticated-read aws-exec-read bucket-owner-read log-delivery-write")
	groups = choiceOf(allUsers,
		"http://acs.amazonaws.com/groups/global/AuthenticatedUsers http://acs.amazonaws.com/groups/s3/LogDelivery")
)

type grantee struct {
	Namespace                          string `xml:"xmlns:xsi,attr"`
	Type                               string `xml:"xsi:type,attr"`
	ID, DisplayName, URI, EmailAddress string `xml:",omitempty"`
}

type grant struct {
	strict
	Grantee    grantee
	Permission objects.Permission
}

type accessControl struct {
	strict
	Owner             *owner
	AccessControlList struct {
		strict
		Grant []grant
	}
}

func viewACL(b *objects.Bucket, grants []objects.Grant) root {
	v := accessControl{Owner: ownerOf(b)}
	grants = s3.Effective(b, grants)
	for _, g := range append([]objects.Grant{{ProjectID: b.ProjectID, Permission: objects.FullControl}}, grants...) {
		to := grantee{Type: "CanonicalUser", ID: string(g.ProjectID), DisplayName: string(g.ProjectID)}
		if g.ProjectID == objects.Everyone {
			to = grantee{Type: "Group", URI: allUsers}
		}
		to.Namespace = "http://www.w3.org/2001/XMLSchema-instance"
		v.AccessControlList.Grant = append(v.AccessControlList.Grant, grant{Grantee: to, Permission: g.Permission})
	}
	return root{"AccessControlPolicy", v}
}

func (g grant) stored() (objects.Grant, error) {
	switch to := g.Grantee; {
	case to.URI != "" && to.ID != "":
		return objects.Grant{}, invalid("MalformedACLError", "A grantee cannot have both an id and a URI.")
	case to.URI != "":
		err := groups.check("InvalidArgument", "group", to.URI)
		return objects.Grant{ProjectID: objects.Everyone, Permission: g.Permission}, err
	case to.ID == "" && to.EmailAddress != "":
		return objects.Grant{}, notImplemented("A grantee cannot be an e-mail address (want the id of a project).")
	case to.ID == "" || to.ID == string(objects.Everyone):
		return objects.Grant{}, badArgument("A grantee must be the id of a project, or the group AllUsers.")
	}
	return objects.Grant{ProjectID: structs.ProjectID(g.Grantee.ID), Permission: g.Permission}, nil
}

// putACL reads the grants from the headers or the body.
func (c *call) putACL(b *objects.Bucket, set func([]objects.Grant) error) (any, error) {
	grants, inHeaders, err := c.grantsInHeaders()
	if err != nil {
		return nil, err
	}
	var in accessControl
	if inBody, err := c.readXML(&in, maxSettings); err != nil {
		return nil, err
	} else if inBody == inHeaders {
		return nil, invalid("InvalidRequest", "The grants must be either in the headers or in the body.")
	}
	if in.Owner != nil && in.Owner.ID != "" && in.Owner.ID != b.ProjectID {
		return nil, denied("The owner cannot be changed (want the id of the bucket's project).")
	}
	for _, g := range in.AccessControlList.Grant {
		stored, err := g.stored()
		if err != nil {
			return nil, err
		}
		grants = append(grants, stored)
	}
	return http.StatusOK, set(grants)
}

// grantsInHeaders reads a canned list, or the headers x-amz-grant-. found says whether there is one of them.
func (c *call) grantsInHeaders() (grants []objects.Grant, found bool, err error) {
	for _, p := range []objects.Permission{objects.Read, objects.Write, objects.ReadACL, objects.WriteACL,
		objects.FullControl} {
		for _, list := range c.header.Values("X-Amz-Grant-" + strings.ReplaceAll(string(p), "_", "-")) {
			for item := range strings.SplitSeq(list, ",") {
				kind, value, _ := strings.Cut(strings.TrimSpace(item), "=")
				g := grant{Permission: p}
				value = strings.Trim(value, `"`)
				switch strings.ToLower(kind) {
				case "id":
					g.Grantee.ID = value
				case "uri":
					g.Grantee.URI = value
				case "emailaddress":
					g.Grantee.EmailAddress = value
				}
				stored, err := g.stored()
				if err != nil {
					return nil, true, err
				}
				grants = append(grants, stored)
			}
		}
	}
	switch canned := c.header.Get("X-Amz-Acl"); {
	case canned == "":
		return grants, grants != nil, nil
	case grants != nil:
		return nil, true, invalid("InvalidRequest", "Specifying both Canned ACLs and Header Grants is not allowed")
	case canned == "public-read":
		return []objects.Grant{{ProjectID: objects.Everyone, Permission: objects.Read}}, true, nil
	default:
		return nil, true, cannedACLs.check("InvalidArgument", "x-amz-acl", canned)
	}
}
