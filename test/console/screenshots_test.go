//go:build chromium

package console

import (
	"bytes"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"coordd.dev/internal/testenv"
)

var (
	imagesDir    = flag.String("images", "", "write the screenshots of the documents to this `directory`")
	everyPageDir = flag.String("every-page", "", "write screenshots of every page, wide and narrow, light and dark, to this `directory`")
	activityTime = flag.Duration("activity", 150*time.Second, "the `time` for which clients work before the screenshots; the shortest axis of a chart is 3m")
)

// maxImageBytes limits an image that goes into the repository.
const maxImageBytes = 120_000

func TestScreenshots(t *testing.T) {
	if *imagesDir == "" && *everyPageDir == "" {
		t.Skip("`make screenshots` runs this")
	}
	c := startClusterWithCredentials(t)
	c.ttl = time.Minute
	s := c.openShop()
	s.work()
	pause(c.ctx, *activityTime)
	b := openTab(t, c.leader())
	b.signIn(c.tokens[operator])
	if *imagesDir != "" {
		photographForDocuments(b, *imagesDir)
	}
	if *everyPageDir != "" {
		photographEveryPage(b, s.views(b), *everyPageDir)
	}
}

func photographForDocuments(b *tab, dir string) {
	for _, shot := range []struct {
		name, path string
		screen     screen
		scheme     string
		until      string // a wide picture ends below this element
	}{
		{"objects", "/console/", wide, light, "#objects tbody tr:nth-child(7)"},
		{"graph", "/console/graph", wide, dark, "#graph .deadlock"},
		{"object", objectPath("lock", stagingLock), wide, light, "#queue"},
		{"activity", "/console/activity", wide, dark, "#content > :first-child"},
		{"phone-light", "/console/", narrow, light, ""},
		{"phone-dark", "/console/", narrow, dark, ""},
	} {
		b.emulate(shot.screen, shot.scheme)
		b.watch(shot.path)
		// A wide picture has twice the resolution, because viewers shrink it. Two phones have to fit side by side.
		if shot.screen == wide {
			height := eval[int64](b, `selector => Math.ceil(document.querySelector(selector).getBoundingClientRect().bottom) + 4`, shot.until)
			run(b, chromedp.EmulateViewport(wide.width, height, chromedp.EmulateScale(2)))
		}
		small := reduceColors(b.t, run(b, chromedp.CaptureScreenshot()))
		if len(small) > maxImageBytes {
			b.t.Errorf("the image %s has %d bytes, more than %d", shot.name, len(small), maxImageBytes)
		}
		writeImage(b.t, dir, "console-"+shot.name, small)
	}
}

func photographEveryPage(b *tab, views []view, dir string) {
	for _, v := range views {
		b.visit(v.path)
		for _, s := range []screen{wide, narrow} {
			for _, scheme := range []string{light, dark} {
				b.emulate(s, scheme)
				writeImage(b.t, dir, fmt.Sprintf("%s-%s-%s", v.name, s.name, scheme), run(b, chromedp.FullScreenshot(100)))
			}
		}
	}
}

func writeImage(t testing.TB, dir, name string, data []byte) {
	t.Helper()
	testenv.Must(t, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, name+".png"), data, 0o644))
}

// reduceColors encodes a PNG again with 256 colors, which makes it less than half as large.
func reduceColors(t testing.TB, data []byte) []byte {
	t.Helper()
	full, err := png.Decode(bytes.NewReader(data))
	testenv.Must(t, err)
	bounds := full.Bounds()
	counts := map[color.Color]int{}
	for y := range bounds.Dy() {
		for x := range bounds.Dx() {
			counts[full.At(x, y)]++
		}
	}
	palette := choosePalette(counts)
	nearest := map[color.Color]uint8{}
	for c := range counts {
		nearest[c] = uint8(palette.Index(c))
	}
	reduced := image.NewPaletted(bounds, palette)
	for y := range bounds.Dy() {
		for x := range bounds.Dx() {
			reduced.SetColorIndex(x, y, nearest[full.At(x, y)])
		}
	}
	var out bytes.Buffer
	testenv.Must(t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, reduced))
	return out.Bytes()
}

// choosePalette adds, one at a time, the color whose absence causes the largest error. The most frequent
// colors alone would all be shades of the text, and a single green word would become gray.
func choosePalette(counts map[color.Color]int) color.Palette {
	var palette color.Palette
	errs := map[color.Color]int{} // the number of pixels times the distance from the nearest color of the palette
	for c, n := range counts {
		errs[c] = n * 3 * 0xffff
	}
	for len(palette) < min(len(counts), 256) {
		var worst color.Color
		for c, e := range errs {
			if worst == nil || e > errs[worst] {
				worst = c
			}
		}
		palette = append(palette, worst)
		for c, e := range errs {
			errs[c] = min(e, counts[c]*distance(c, worst))
		}
	}
	return palette
}

func distance(c, d color.Color) int {
	r1, g1, b1, _ := c.RGBA()
	r2, g2, b2, _ := d.RGBA()
	return int(max(r1, r2) - min(r1, r2) + max(g1, g2) - min(g1, g2) + max(b1, b2) - min(b1, b2))
}
