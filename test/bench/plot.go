package main

import (
	"bytes"
	"fmt"
	"image/color"
	"os"
	"path/filepath"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
	"gonum.org/v1/plot/vg/vgsvg"
)

const (
	plotWidth, panelHeight = 24 * vg.Centimeter, 8 * vg.Centimeter
	plotMargin             = 10 // points

	// The scale leaves room for the legend on the right.
	plotFrom, plotTo = 30, 900_000
)

// glyphs are the shapes for the systems, in their order: those of coordd are filled.
func glyphs() []draw.GlyphDrawer {
	return []draw.GlyphDrawer{
		draw.CircleGlyph{}, draw.BoxGlyph{}, draw.PyramidGlyph{},
		draw.RingGlyph{}, draw.SquareGlyph{}, draw.TriangleGlyph{}, draw.CrossGlyph{},
	}
}

// plotPairs draws an SVG file with a panel for each setting whose results are in the directory.
func plotPairs(dir string) error {
	var panels []*plot.Plot
	for _, setting := range []string{production, local} {
		var r report
		if err := readResults(dir, setting, &r); err != nil {
			return err
		}
		if len(r.Pairs) == 0 {
			continue
		}
		p, err := r.panel()
		if err != nil {
			return err
		}
		panels = append(panels, p)
	}
	c := vgsvg.New(plotWidth, panelHeight*vg.Length(len(panels)))
	page, tiles := draw.New(c), draw.Tiles{Rows: len(panels), Cols: 1}
	page.SetColor(color.White)
	page.Fill(page.Path())
	for i, p := range panels {
		p.Draw(draw.Crop(tiles.At(page, 0, i), plotMargin, -plotMargin, plotMargin, -plotMargin))
	}
	var svg bytes.Buffer
	_, _ = c.WriteTo(&svg) // a buffer never fails
	// The layout assumes the widths of a font that a viewer may lack. Those of monospaced fonts are alike.
	text := bytes.ReplaceAll(svg.Bytes(), []byte("Liberation Mono"), []byte("monospace"))
	if err := os.WriteFile(filepath.Join(dir, plotFile), text, 0o600); err != nil {
		return fmt.Errorf("write plot: %w", err)
	}
	return nil
}

// panel plots the lock/unlock cycles per second for each system and workload, on a logarithmic scale.
func (r *report) panel() (*plot.Plot, error) {
	p, results := plot.New(), medians(r.Pairs)
	p.Title.Text = fmt.Sprintf("Lock/unlock cycles per second in the %s setting: round trip %.2f ms, sync %.2f ms",
		r.Setting, r.Baseline.RoundTrip.Seconds()*1000, r.Baseline.Sync.Seconds()*1000)
	for _, style := range []*draw.TextStyle{&p.Title.TextStyle, &p.Legend.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label} {
		style.Font.Variant, style.Font.Size = "Mono", 9
	}
	p.Legend.Top, p.Legend.Padding = true, 2
	p.Title.Padding = vg.Points(plotMargin)
	p.Add(plotter.NewGrid())
	all := workloads()
	for i, c := range contenders() {
		var points plotter.XYs
		for _, r := range results {
			for row, w := range all {
				if r.System == c.name && r.Workload == w {
					points = append(points, plotter.XY{X: r.PerSecond, Y: float64(len(all) - row)})
				}
			}
		}
		if len(points) == 0 {
			continue
		}
		s, err := plotter.NewScatter(points)
		if err != nil {
			return nil, fmt.Errorf("plot %s: %w", c.name, err)
		}
		s.Color, s.Shape, s.Radius = plotutil.DarkColors[i%len(plotutil.DarkColors)], glyphs()[i], vg.Points(4)
		p.Add(s)
		p.Legend.Add(c.name, s)
	}
	p.X.Scale, p.X.Tick.Marker, p.X.Min, p.X.Max = plot.LogScale{}, plot.LogTicks{Prec: -1}, max(1, min(p.X.Min, plotFrom)), plotTo
	var labels plot.ConstantTicks
	for row, w := range all {
		labels = append(labels, plot.Tick{Value: float64(len(all) - row), Label: w.String()})
	}
	p.Y.Tick.Marker, p.Y.Min, p.Y.Max = labels, 0.5, float64(len(all))+0.5
	return p, nil
}
