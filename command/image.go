package command

import (
	"net/url"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/image/v2/images"
)

var imageResource = newResource(resource{word: "image", noun: "image", api: (*connection).imageAPI, path: "images",
	many: "images", byName: func(name string) url.Values { // the beginning of a name could be an operator
		return pick(name == "", nil, url.Values{"name": {"eq:" + name}})
	}})

type imageView struct {
	ID           string    `json:"id" column:"ID"`
	Name         string    `json:"name" column:"Name"`
	Status       string    `json:"status" column:"Status"`
	Visibility   string    `json:"visibility" column:"Visibility"`
	DiskFormat   string    `json:"disk_format" column:"Format"`
	Size         size      `json:"size" column:"Size"`
	VirtualSize  size      `json:"virtual_size"`
	MinDiskGiB   int       `json:"min_disk_gib" api:"min_disk"`
	MinMemoryMiB int       `json:"min_memory_mib" api:"min_ram"`
	Owner        string    `json:"owner"`
	Checksum     string    `json:"checksum"`
	Created      time.Time `json:"created_at" column:"Created"`
}

func viewImage(i *images.Image) imageView {
	return imageView{i.ID, i.Name, string(i.Status), string(i.Visibility), i.DiskFormat, size(i.SizeBytes),
		size(i.VirtualSize), i.MinDiskGigabytes, i.MinRAMMegabytes, i.Owner, i.Checksum, i.CreatedAt}
}

func init() {
	registerParent(groupUse, "image", "Upload, list and delete images",
		"Uploads disk images, copies them to other regions, and lists and deletes the images of the cloud.")
	register(func() *definition {
		return listCommand[imageView](imageResource, "Lists the images that the project may use.")
	})
	register(func() *definition { return statusCommand[imageView](imageResource) })
	register(func() *definition {
		return deleteCommand(imageResource, "Deletes images. Instances that were made from them keep running.", nil)
	})
}
