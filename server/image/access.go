package image

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Parts of the defaults of Glance's rules (glance/policies/base.py).
const (
	ofOwner  = "project_id:%(project_id)s"
	ofMember = "project_id:%(member_id)s"
	known    = "(" + ofOwner + " or " + ofMember +
		" or 'community':%(visibility)s or 'public':%(visibility)s or 'shared':%(visibility)s)"
	ownerWrites  = policy.Admin + " or (role:member and " + ofOwner + ")"
	ownerReads   = policy.Admin + " or (role:reader and " + ofOwner + ")"
	membersRead  = policy.Admin + " or role:reader and (" + ofOwner + " or " + ofMember + ")"
	allowedFetch = policy.Admin + " or (role:member and " + known + ")"
)

// The policy rules, with Glance's names and defaults. Routes name the rule that applies to them;
// the functions of the service authorize the caller with it.
var (
	RuleList      = policy.Define("get_images", ownerReads)
	RuleShow      = policy.DefineForTarget("get_image", policy.Admin+" or (role:reader and "+known+")")
	RuleDownload  = policy.DefineForTarget("download_image", allowedFetch)
	ruleFromStore = policy.Define("download_from_store", allowedFetch)
	RuleAdd       = policy.DefineForTarget("add_image", policy.Admin+" or (role:member and "+ofOwner+
		" and project_id:%(owner)s)")
	RuleModify         = policy.DefineForTarget("modify_image", ownerWrites)
	RuleDelete         = policy.DefineForTarget("delete_image", ownerWrites)
	RuleUpload         = policy.DefineForTarget("upload_image", ownerWrites)
	rulePublic         = policy.Define("publicize_image", policy.Admin)
	ruleCommunity      = policy.Define("communitize_image", ownerWrites)
	ruleSetLocation    = policy.Define("set_image_location", ownerWrites)
	ruleDeleteLocation = policy.Define("delete_image_location", policy.Admin)
	RuleDeactivate     = policy.DefineForTarget("deactivate", ownerWrites)
	RuleReactivate     = policy.DefineForTarget("reactivate", ownerWrites)
	RuleMemberList     = policy.DefineForTarget("get_members", membersRead)
	RuleMemberShow     = policy.DefineForTarget("get_member", membersRead)
	RuleMemberAdd      = policy.DefineForTarget("add_member", ownerWrites)
	RuleMemberSet      = policy.DefineForTarget("modify_member", policy.Admin+" or (role:member and "+ofMember+")")
	RuleMemberRemove   = policy.DefineForTarget("delete_member", ownerWrites)
	RuleStoresDetail   = policy.Define("stores_info_detail", policy.Admin+" or rule:service_api")
	ruleCopy           = policy.Define("copy_image", policy.Admin)
	RuleLocation       = policy.DefineForTarget("get_image_location", ownerReads)
	RuleTasks          = policy.Define("tasks_api_access", policy.Admin)
	RuleCacheList      = policy.Define("cache_list", policy.Admin)
	RuleCacheImage     = policy.Define("cache_image", policy.Admin)
	RuleCacheDelete    = policy.Define("cache_delete", policy.Admin)
	RuleCacheClean     = policy.Define("cache_clean", policy.Admin)
	RuleCachePrune     = policy.Define("cache_prune", policy.Admin)
	// RuleImport lets every valid token request an import. Like Glance, Import then applies
	// modify_image, or copy_image for a copy, after it has checked the image's status.
	RuleImport = policy.Define("kilonova:image:import", policy.Anybody)
	// Glance has no rules for these routes, which need only a valid token.
	RuleSchemas = policy.Define("kilonova:image:schemas", policy.Anybody)
	RuleInfo    = policy.Define("kilonova:image:info", policy.Anybody)
)

// access decides what a caller may do with images. The Image API and Compute's image routes both go
// through it, so there is one copy of these decisions.
type access struct{ policy.Caller }

// target describes an image to the policy. A project that sees another project's shared image is
// its member.
func (a access) target(i *images.Image) policy.Target {
	attributes := map[string]string{"owner": string(i.ProjectID), "visibility": i.Visibility}
	if i.Visibility == "shared" && a.ProjectID != i.ProjectID {
		attributes["member_id"] = string(a.ProjectID)
	}
	return policy.Target{ProjectID: i.ProjectID, Attributes: attributes}
}

// visible reports whether the image's visibility lets the caller know of it. No policy can show
// what it hides. Images of an external Glance are in the state for hosts only.
func (a access) visible(rd state.Reader, i *images.Image) bool {
	switch {
	case i == nil, i.External, i.Status == images.ImageDeleted:
		return false
	case volumes.IsBackupData(rd, i):
		return a.IsAdmin()
	case a.IsAdmin(), i.ProjectID == "", i.Visibility == "public", i.Visibility == "community":
		return true
	case a.ProjectID != "" && a.ProjectID == i.ProjectID:
		return true
	}
	return images.ImageShared(rd, i, a.ProjectID)
}

// mayShow reports whether the policy lets the caller know of a visible image.
func (a access) mayShow(i *images.Image) bool { return a.Can(RuleShow, a.target(i)) }

// Shows reports whether the caller may see an image, which need not be in the state any more.
func Shows(rd state.Reader, caller policy.Caller, i *images.Image) bool {
	a := access{caller}
	return a.visible(rd, i) && a.mayShow(i)
}

// allow returns an error of KindForbidden unless a rule allows the caller to act on an image.
func (a access) allow(rule *policy.Rule, i *images.Image) error {
	if a.Authorize(rule, a.target(i)) != nil {
		return notAuthorized(rule)
	}
	return nil
}

// authorize is allow for an image that the caller may not even know of. In that case it returns
// missing.
func (a access) authorize(rd state.Reader, rule *policy.Rule, i *images.Image, missing error) error {
	if !a.visible(rd, i) {
		return missing
	}
	err := a.allow(rule, i)
	if err != nil && (rule == RuleShow || !a.mayShow(i)) {
		return missing
	}
	return err
}

// listed reports whether a list includes an image. memberStatus is the status that the caller's
// project has to have given to an image that another project shares with it; "all" is any.
func (a access) listed(rd state.Reader, i *images.Image, memberStatus images.ImageMemberStatus) bool {
	switch {
	case !a.visible(rd, i) || !a.mayShow(i):
		return false
	case a.IsAdmin(), i.Visibility == "public", i.Visibility == "community":
		return true
	case a.ProjectID != "" && a.ProjectID == i.ProjectID:
		return true
	case !images.ImageShared(rd, i, a.ProjectID):
		return false
	}
	return memberStatus == "all" || images.GetImageMember(rd, i.ID, a.ProjectID).Status == memberStatus
}

// allowVisibility returns an error unless the caller may give an image a visibility.
func (a access) allowVisibility(i *images.Image, visibility string) error {
	switch visibility {
	case "public":
		return a.allow(rulePublic, i)
	case "community":
		return a.allow(ruleCommunity, i)
	}
	return nil
}
