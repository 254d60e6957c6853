package guestdata

// Drive returns the files of the config drive. It has all OpenStack versions but only one of
// EC2, as Nova's default. The guest's own password page is a service, so it is not on the drive.
func (g *Guest) Drive() []File {
	files := g.runnerFiles()
	for _, version := range []string{driveEC2, latest} {
		directory := "ec2/" + version + "/"
		files = append(files, File{directory + "meta-data.json", encode(g.ec2MetaData(driveEC2))})
		if len(g.UserData) > 0 {
			files = append(files, File{directory + "user-data", g.UserData})
		}
	}
	for _, version := range openStackVersions {
		files = append(files, g.driveVersion(version, version)...)
	}
	files = append(files, g.driveVersion(latest, epoxy)...)
	for i, body := range g.contents() {
		files = append(files, File{"openstack" + contentPath(i), body})
	}
	return files
}

// driveVersion returns the files of an OpenStack version in a directory.
func (g *Guest) driveVersion(directory, version string) (files []File) {
	for _, name := range g.openStackFiles(version) {
		if name != password {
			page := g.openStackFile(version, name, g.AdminPassword)
			files = append(files, File{"openstack/" + directory + "/" + name, page.Body})
		}
	}
	return files
}
