package install

import (
	"regexp"
	"runtime"
	"strings"
	"testing"

	"coordd.dev/internal/testenv/markdown"
)

// page is the page of the manual whose commands the tests run.
const page = "docs/install.md"

// block returns the code block of the page that begins with the given text.
func block(t *testing.T, beginning string) string {
	t.Helper()
	for _, code := range markdown.Read(t, "../../"+page).Code() {
		if strings.HasPrefix(code, beginning) {
			return code
		}
	}
	t.Fatalf("%s has no code block that begins with %q", page, beginning)
	return ""
}

// commands returns the lines of a block for root, who needs no sudo, and for this processor.
func commands(t *testing.T, beginning string) string {
	t.Helper()
	r := strings.NewReplacer("sudo ", "")
	if runtime.GOARCH == "arm64" {
		r = strings.NewReplacer("sudo ", "", "amd64", "arm64", "x86_64", "aarch64")
	}
	return r.Replace(block(t, beginning))
}

// The example in the manual is the file that the packages have.
func TestExampleOfCluster(t *testing.T) {
	if shown := block(t, "{\n  \"name\""); shown != read(t, "../packages/files/cluster.json") {
		t.Errorf("%s shows another cluster.json than the packages have:\n%s", page, shown)
	}
}

// README.md installs coordd only with commands of the page, so that the tests cover them too.
func TestReadmeInstallsAsThePageDoes(t *testing.T) {
	installing := regexp.MustCompile(`(?:sudo|go mod edit|go install|pip install|npm install|export GOP)[^\n]*`)
	comment := regexp.MustCompile(` +#.*`)
	manual, found := strings.ReplaceAll(read(t, "../../"+page), "dist/", ""), 0
	for _, code := range markdown.Read(t, "../../README.md").Code() {
		for _, line := range installing.FindAllString(code, -1) {
			found++
			if line = comment.ReplaceAllString(line, ""); !strings.Contains(manual, strings.ReplaceAll(line, "dist/", "")) {
				t.Errorf("README.md has a command that %s does not have: %s", page, line)
			}
		}
	}
	if found == 0 {
		t.Error("README.md has no command that installs coordd")
	}
}
