package ec2

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/inspect"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

func importKind(prefix, resourceType string) *kind[ec2s.Import] {
	return newKind(kind[ec2s.Import]{prefix: prefix, resourceType: resourceType, errorName: "ConversionTaskId",
		table: "ec2_imports", uuid: func(i *ec2s.Import) string { return string(i.ImageID) },
		all:     func(c *call) iter.Seq[*ec2s.Import] { return ec2s.Imports(c.state()) },
		visible: func(c *call, i *ec2s.Import) bool { return i.ProjectID == c.project && i.Kind == prefix }})
}

var (
	imageImports    = importKind(ec2s.ImportImage, "import-image-task")
	snapshotImports = importKind(ec2s.ImportSnapshot, "import-snapshot-task")
)

// maxImports bounds the records of a project's imports, which stay for keepImports.
const maxImports = 1000

type userBucket struct {
	S3Bucket string `xml:"s3Bucket"`
	S3Key    string `xml:"s3Key"`
}

type diskContainer struct {
	Description string // the task has its own
	Format      string `lacks:"ova"`
	URL         string
	UserBucket  userBucket
	DeviceName  string `only:"/dev/sda1|/dev/sda|/dev/xvda|/dev/vda"`
}

var importFormats = []string{inspect.Raw, inspect.QCOW2, inspect.VMDK, inspect.VHD, inspect.VHDX, inspect.VDI}

// task returns the import of a disk.
func (d diskContainer) task(kind, description string) (ec2s.Import, error) {
	from, format := d.UserBucket, strings.ToLower(d.Format)
	if path, ok := strings.CutPrefix(d.URL, "s3://"); ok && from == (userBucket{}) {
		from.S3Bucket, from.S3Key, _ = strings.Cut(path, "/")
	} else if d.URL != "" {
		return ec2s.Import{}, invalid("Invalid Url (want s3://BUCKET/KEY, or UserBucket instead).")
	}
	if format != "" && !slices.Contains(importFormats, format) {
		return ec2s.Import{}, invalid("Invalid Format %q (want one of %v).", d.Format, importFormats)
	}
	return ec2s.Import{Kind: kind, Description: cmp.Or(description, d.Description), Format: format,
		Source: images.ObjectSource{Bucket: from.S3Bucket, Key: from.S3Key}}, nil
}

// beginImport checks that the caller can read the object, and creates the image and the record. advance does the rest.
func beginImport(c *call, i ec2s.Import, name string, properties map[string]string) (*ec2s.Import, error) {
	if i.Source.Bucket == "" || i.Source.Key == "" {
		return nil, missing("S3Bucket and S3Key")
	}
	if err := checkDescription(i.Description); err != nil {
		return nil, err
	}
	data, size, err := c.openObject(c.ctx, c.caller, i.Source.Bucket, i.Source.Key)
	if err != nil {
		return nil, err
	}
	defer data.Close()
	if i.Source.Bundle {
		m, err := readManifest(data)
		if err != nil {
			return nil, err
		}
		properties["hw_architecture"] = cmp.Or(properties["hw_architecture"], imageArchitectures[m.Architecture])
	}
	records := 0
	for other := range ec2s.Imports(c.state()) {
		if other.ProjectID == c.project {
			records++
		}
	}
	if records >= maxImports {
		return nil, refuse("ResourceCountLimitExceeded", "A project can have %d imports in a week.", maxImports)
	}
	i.ImageID, i.ProjectID, i.Size = structs.ImageID(nomadlike.NewUUID()), c.project, size
	i.Source.Access, i.Source.Detect = c.access, i.Format == ""
	attributes := map[string]any{"name": cmp.Or(name, shortID(i.Kind, i.ImageID)), "container_format": "bare",
		"disk_format": cmp.Or(i.Format, inspect.Raw), "os_hidden": i.Kind == ec2s.ImportSnapshot}
	for key, value := range properties { // order-free: into a map
		if value != "" {
			attributes[key] = value
		}
	}
	if _, err := c.Image.Create(c.ctx, c.caller, i.ImageID, attributes); err != nil {
		return nil, err
	}
	_, err = ec2s.ImportWrite.Propose(c.ctx, c.Core, &ec2s.ImportRequest{Import: i})
	return &i, err
}

// registerBundle is RegisterImage with an ImageLocation.
func registerBundle(c *call, in *registerImageInput, properties map[string]string) ([]string, error) {
	if len(in.BlockDeviceMapping) > 0 {
		return nil, combination("An ImageLocation takes no BlockDeviceMapping.")
	}
	bucket, key, _ := strings.Cut(strings.TrimPrefix(in.ImageLocation, "/"), "/")
	if in.Name != "" {
		if err := in.check(); err != nil {
			return nil, err
		}
	}
	properties["root_device_name"] = in.RootDeviceName
	i, err := beginImport(c, ec2s.Import{Kind: ec2s.ImportBundle, Description: in.Description,
		Source: images.ObjectSource{Bucket: bucket, Key: key, Bundle: true}}, in.Name, properties)
	if err != nil {
		return nil, err
	}
	return in.created(c, ec2s.Image{ID: i.ImageID, ENA: in.EnaSupport, SRIOV: in.SriovNetSupport}, nil)
}

// importInput has the parameters of both imports.
type importInput struct {
	Description      string
	TagSpecification tagSpecifications
	Encrypted        bool   `only:"false"`
	RoleName         string `only:"vmimport"`
}

type importImageInput struct {
	importInput
	DiskContainer          []diskContainer `form:",required"`
	Architecture, BootMode string
	Platform               string `only:"Linux|Windows" lacks:""`
	LicenseType            string `only:"BYOL" lacks:"AWS"`
}

func importImage(c *call, in *importImageInput) ([]string, error) {
	if len(in.DiskContainer) != 1 {
		return nil, unsupported("An imported image has one disk. Import others with ImportSnapshot.")
	}
	i, err := in.DiskContainer[0].task(ec2s.ImportImage, in.Description)
	if err != nil {
		return nil, err
	}
	properties, err := (&registerImageInput{Architecture: in.Architecture, BootMode: in.BootMode}).properties()
	if err != nil {
		return nil, err
	}
	properties["description"], properties["os_type"] = i.Description, strings.ToLower(in.Platform)
	made, err := beginImport(c, i, "", properties)
	if err != nil {
		return nil, err
	}
	return imageImports.created(c, made, in.TagSpecification)
}

type importSnapshotInput struct {
	importInput
	DiskContainer diskContainer `form:",required"`
}

func importSnapshot(c *call, in *importSnapshotInput) ([]string, error) {
	i, err := in.DiskContainer.task(ec2s.ImportSnapshot, in.Description)
	if err != nil {
		return nil, err
	}
	made, err := beginImport(c, i, "", nil)
	if err != nil {
		return nil, err
	}
	return snapshotImports.created(c, made, in.TagSpecification)
}

type importState struct {
	Status  string `xml:"status" filter:"task-state"`
	Message string `xml:"statusMessage,omitempty"`
}

func stateOfImport(i *ec2s.Import) importState {
	switch {
	case i.Failure == "" && i.EndedAt.IsZero():
		return importState{"active", "converting"}
	case i.Failure == "":
		return importState{Status: "completed"}
	case i.EndedAt.IsZero():
		return importState{"deleting", i.Failure}
	}
	return importState{"deleted", i.Failure}
}

type diskDetail struct {
	importState
	Description string     `xml:"description,omitempty"`
	Size        int64      `xml:"diskImageSize"`
	Format      string     `xml:"format,omitempty"`
	SnapshotID  string     `xml:"snapshotId,omitempty"`
	Bucket      userBucket `xml:"userBucket"`
}

func viewDiskDetail(i *ec2s.Import) diskDetail {
	d := diskDetail{importState: stateOfImport(i), Description: i.Description, Size: i.Size,
		Format: strings.ToUpper(i.Format), Bucket: userBucket{i.Source.Bucket, i.Source.Key}}
	if d.Status == "completed" {
		d.SnapshotID = shortID("snap", i.SnapshotID)
	}
	return d
}

type imageImportView struct {
	ID           string       `xml:"importTaskId"`
	ImageID      string       `xml:"imageId,omitempty"`
	Description  string       `xml:"description,omitempty"`
	Architecture string       `xml:"architecture,omitempty"`
	Platform     string       `xml:"platform,omitempty"`
	Encrypted    bool         `xml:"encrypted"`
	Disks        []diskDetail `xml:"snapshotDetailSet>item" filter:"-"`
	importState
	tagged
}

func viewImageImport(c *call, i *ec2s.Import) imageImportView {
	v := imageImportView{ID: imageImports.id(i), Description: i.Description, Disks: []diskDetail{viewDiskDetail(i)},
		importState: stateOfImport(i), tagged: imageImports.tagsOf(c, i)}
	if img := images.GetImage(c.state(), i.ImageID); img != nil && seesImage(c, img) {
		v.Architecture, v.Platform = ec2s.Architecture(img.Properties), "Linux"
		if img.Properties["os_type"] == "windows" {
			v.Platform = "Windows"
		}
	}
	if v.Status == "completed" {
		v.ImageID = shortID("ami", i.ImageID)
	}
	return v
}

type snapshotImportView struct {
	ID          string     `xml:"importTaskId"`
	Description string     `xml:"description,omitempty"`
	Disk        diskDetail `xml:"snapshotTaskDetail"`
	tagged
}

func viewSnapshotImport(c *call, i *ec2s.Import) snapshotImportView {
	return snapshotImportView{snapshotImports.id(i), i.Description, viewDiskDetail(i), snapshotImports.tagsOf(c, i)}
}

// describeImportsInput is a listing whose parameter has the name Filters.
type describeImportsInput struct {
	listing
	Filters      []filter
	ImportTaskID []string
}

func (in *describeImportsInput) all() listing {
	in.Filter = append(in.Filter, in.Filters...)
	return in.listing
}

type cancelled struct {
	ID       string `xml:"importTaskId"`
	Previous string `xml:"previousState"`
	State    string `xml:"state"`
}

func cancelImport(c *call, in *struct {
	ImportTaskID string `form:",required"`
	CancelReason string
}) (cancelled, error) {
	k := imageImports
	if strings.HasPrefix(in.ImportTaskID, ec2s.ImportSnapshot) {
		k = snapshotImports
	}
	old, err := k.find(c, in.ImportTaskID)
	if err := cmp.Or(err, checkDescription(in.CancelReason)); err != nil {
		return cancelled{}, err
	}
	if status := stateOfImport(old).Status; status != "active" {
		return cancelled{}, refuse("IncorrectState", "The import is %s, not active.", status)
	}
	i := *old
	i.Failure = cmp.Or(in.CancelReason, "The import was cancelled.")
	_, err = ec2s.ImportWrite.Propose(c.ctx, c.Core, &ec2s.ImportRequest{Import: i, Index: old.ModifyIndex})
	return cancelled{in.ImportTaskID, "active", "deleting"}, err
}

func init() {
	create("ImportImage", ruleWrite, importImage, showCreated[importImageInput](imageImports, viewImageImport)).
		differs("One disk, in RAW, QCOW2, VMDK, VHD, VHDX or VDI; no OVA. Its content is not changed.")
	create("ImportSnapshot", ruleWrite, importSnapshot,
		showCreated[importSnapshotInput](snapshotImports, viewSnapshotImport)).
		differs("It takes an image while it runs, and a volume of the quota while the snapshot exists.")
	write("CancelImportTask", ruleWrite, cancelImport)
	type imageTasks struct {
		Tasks []imageImportView `xml:"importImageTaskSet>item"`
		paged
	}
	read("DescribeImportImageTasks", ruleRead, func(c *call, in *describeImportsInput) (out imageTasks, err error) {
		out.Tasks, out.paged, err = describe(c, imageImports, in.ImportTaskID, in.all(), viewImageImport)
		return out, err
	})
	type snapshotTasks struct {
		Tasks []snapshotImportView `xml:"importSnapshotTaskSet>item"`
		paged
	}
	read("DescribeImportSnapshotTasks", ruleRead, func(c *call, in *describeImportsInput) (out snapshotTasks,
		err error) {
		out.Tasks, out.paged, err = describe(c, snapshotImports, in.ImportTaskID, in.all(), viewSnapshotImport)
		return out, err
	})
}
