package main

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	nfpmfiles "github.com/goreleaser/nfpm/v2/files"
	"github.com/goreleaser/nfpm/v2/rpm"
)

const (
	summary     = "Coordination service: locks, elections and queues for many processes"
	description = summary + `
Programs on different machines share mutexes, read-write locks, semaphores,
leader elections, wait groups, maps and channels. The state is replicated
with Raft.`
	maintainer = "The coordd maintainers"
)

func buildDeb(_ context.Context, r *release, p platform) error {
	info, err := r.packageInfo(p, "deb")
	if err != nil {
		return err
	}
	info.Section, info.Priority = "net", "optional"
	info.Depends = []string{"passwd"}
	return r.writePackage(info, deb.Default)
}

func buildRPM(_ context.Context, r *release, p platform) error {
	info, err := r.packageInfo(p, "rpm")
	if err != nil {
		return err
	}
	info.RPM.Summary, info.RPM.BuildHost = summary, "localhost"
	info.Depends = []string{"/usr/sbin/useradd"}
	return r.writePackage(info, rpm.DefaultRPM)
}

// packageInfo returns the description of a package of the given format, with its scripts.
func (r *release) packageInfo(p platform, format string) (*nfpm.Info, error) {
	info := &nfpm.Info{
		Name: "coordd", Arch: p.arch, Platform: p.os,
		Version: packageVersion(r.version), VersionSchema: "none",
		Maintainer: maintainer, Description: description,
		MTime: r.time, DisableGlobbing: true,
	}
	var err error
	if info.Contents, err = r.packageContents(p, format); err != nil {
		return nil, err
	}
	scripts := []struct {
		name string
		path *string
	}{
		{"deb/postinst", &info.Scripts.PostInstall}, {"deb/prerm", &info.Scripts.PreRemove}, {"deb/postrm", &info.Scripts.PostRemove},
		{"rpm/pre", &info.Scripts.PreInstall}, {"rpm/post", &info.Scripts.PostInstall}, {"rpm/preun", &info.Scripts.PreRemove}, {"rpm/postun", &info.Scripts.PostRemove},
		{"rpm/posttrans", &info.RPM.Scripts.PostTrans},
	}
	checkService, err := files.ReadFile("files/check-service.sh")
	if err != nil {
		return nil, err
	}
	for _, s := range scripts {
		if path.Dir(s.name) != format {
			continue
		}
		content, err := files.ReadFile("files/" + s.name)
		if err != nil {
			return nil, err
		}
		content = bytes.Replace(content, []byte("#CHECK_SERVICE#\n"), checkService, 1)
		*s.path = filepath.Join(r.work, strings.ReplaceAll(s.name, "/", "-"))
		if err := os.WriteFile(*s.path, content, 0o755); err != nil {
			return nil, err
		}
	}
	return info, nil
}

// packageContents returns where the staged files go. dpkg gives files to users only after the package
// is unpacked, in postinst; rpm does it itself.
func (r *release) packageContents(p platform, format string) (nfpmfiles.Contents, error) {
	owner, group := "root", "root"
	if format == "rpm" {
		owner, group = "coordd", "coordd"
	}
	contents := nfpmfiles.Contents{
		{Destination: "/etc/coordd", Type: nfpmfiles.TypeDir, FileInfo: &nfpmfiles.ContentFileInfo{Group: group, Mode: 0o750}},
		{Destination: "/var/lib/coordd", Type: nfpmfiles.TypeDir, FileInfo: &nfpmfiles.ContentFileInfo{Owner: owner, Group: group, Mode: 0o750}},
	}
	err := walkStaged(r.staged(p), func(name string, info fs.FileInfo) error {
		destination := installedPath(name, format)
		if info.IsDir() || destination == "" {
			return nil
		}
		c := &nfpmfiles.Content{
			Source: r.staged(p, name), Destination: destination,
			FileInfo: &nfpmfiles.ContentFileInfo{Mode: installedMode(info), MTime: r.time},
		}
		if isPage(name) {
			c.Source = filepath.Join(r.packagedDocuments(), name)
		}
		if name == "coordd.json" {
			c.Type, c.FileInfo.Mode, c.FileInfo.Group = nfpmfiles.TypeConfigNoReplace, 0o640, group
		}
		contents = append(contents, c)
		return nil
	})
	return contents, err
}

// installedPath returns where a package installs a staged file; "" if it does not.
func installedPath(name, format string) string {
	dir, base := path.Split(name)
	program, shell, _ := strings.Cut(base, ".")
	switch {
	case name == "coordd" || name == "coordctl":
		return "/usr/bin/" + name
	case name == "coordd.json":
		return "/etc/coordd/coordd.json"
	case name == "coordd.service":
		return "/usr/lib/systemd/system/coordd.service"
	case name == "sysusers.conf":
		return "/usr/lib/sysusers.d/coordd.conf"
	case name == "README.md":
		return ""
	case strings.HasPrefix(name, "man/"):
		return "/usr/share/" + name
	case dir == "completions/" && shell == "bash":
		return "/usr/share/bash-completion/completions/" + program
	case dir == "completions/" && shell == "zsh" && format == "deb":
		return "/usr/share/zsh/vendor-completions/_" + program
	case dir == "completions/" && shell == "zsh":
		return "/usr/share/zsh/site-functions/_" + program
	case dir == "completions/" && shell == "fish":
		return "/usr/share/fish/vendor_completions.d/" + base
	default:
		return documentPath(name)
	}
}

// documentPath returns where a package installs a staged file or directory of the manual or the examples.
func documentPath(name string) string {
	if below, isManual := strings.CutPrefix(name+"/", "docs/"); isManual {
		return path.Join("/usr/share/doc/coordd", below)
	}
	// The example of a cluster, the manifests for Kubernetes, and the rules and dashboard for monitoring.
	return "/usr/share/doc/coordd/examples/" + name
}

// A packager is a format of nfpm.
type packager interface {
	nfpm.Packager
	ConventionalFileName(*nfpm.Info) string
}

// writePackage writes a package into the output directory.
func (r *release) writePackage(info *nfpm.Info, format packager) error {
	info = nfpm.WithDefaults(info)
	f, err := os.Create(filepath.Join(r.out, format.ConventionalFileName(info)))
	if err != nil {
		return err
	}
	if err := format.Package(info, f); err != nil {
		return errors.Join(err, f.Close())
	}
	return f.Close()
}
