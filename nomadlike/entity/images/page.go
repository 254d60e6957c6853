package images

// maxPageBytes bounds the properties and tags in one page of a list. Users choose their size.
const maxPageBytes = 2 << 20

// FitPage returns how many of the first images make a page of a list, at least one if there is any.
func FitPage(list []*Image) int {
	size := 0
	for n, i := range list {
		if size > maxPageBytes {
			return n
		}
		// order-free: a sum
		for name, value := range i.Properties {
			size += len(name) + len(value)
		}
		for _, tag := range i.Tags {
			size += len(tag)
		}
	}
	return len(list)
}
