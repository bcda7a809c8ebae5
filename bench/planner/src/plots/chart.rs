//! A line chart.

use plotters::coord::ranged1d::{AsRangedCoord, Ranged, ValueFormatter};
use plotters::prelude::*;

use crate::Report;

/// The width and height of a chart in pixels.
pub(super) const SIZE: (u32, u32) = (960, 540);
const FONT: &str = "sans-serif";

/// A line with its name.
#[derive(Debug, Clone, Default)]
pub(super) struct Line {
    pub(super) name: String,
    pub(super) points: Vec<(f64, f64)>,
    /// Whether the line is a bound. Bounds are grey.
    pub(super) bound: bool,
}

impl Line {
    /// Creates the line of a run.
    pub(super) fn of(report: &Report, points: Vec<(f64, f64)>) -> Self {
        Self { name: report.label(), points, bound: false }
    }

    pub(super) fn bound(name: &str, points: Vec<(f64, f64)>) -> Self {
        Self { name: name.to_owned(), points, bound: true }
    }
}

/// A chart's text and lines.
#[derive(Debug, Clone, Default)]
pub(super) struct Chart {
    /// The end of the file names, without extension.
    pub(super) file: &'static str,
    pub(super) title: String,
    pub(super) x: &'static str,
    pub(super) y: &'static str,
    pub(super) lines: Vec<Line>,
    /// Whether the vertical axis is logarithmic.
    pub(super) logarithmic: bool,
    /// Whether the lines end at the top. The legend is then at the bottom.
    pub(super) rises: bool,
}

/// Colours that people with colour blindness can distinguish (Okabe and Ito).
const COLOURS: [RGBColor; 5] = [
    RGBColor(0, 114, 178),
    RGBColor(213, 94, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(230, 159, 0),
];

type Drawn<'a> = Result<(), DrawingAreaErrorKind<<SVGBackend<'a> as DrawingBackend>::ErrorType>>;

impl Chart {
    /// Draws the chart.
    pub(super) fn draw<'a>(&self, on: SVGBackend<'a>) -> Drawn<'a> {
        let points = || self.lines.iter().flat_map(|line| &line.points);
        let most = |values: &mut dyn Iterator<Item = f64>| values.fold(0.0, f64::max);
        let right = most(&mut points().map(|point| point.0)).max(1e-9);
        let top = most(&mut points().map(|point| point.1)).max(1e-9) * 1.08;
        if self.logarithmic {
            let least = points().map(|point| point.1).filter(|y| *y > 0.0);
            let bottom = least.fold(top, f64::min) / 1.3;
            self.draw_over(on, right, (bottom..top * 1.3).log_scale())
        } else {
            self.draw_over(on, right, 0.0..top)
        }
    }

    fn draw_over<'a, Y>(&self, on: SVGBackend<'a>, right: f64, y: Y) -> Drawn<'a>
    where
        Y: AsRangedCoord<Value = f64>,
        Y::CoordDescType: Ranged<ValueType = f64> + ValueFormatter<f64>,
    {
        let area = on.into_drawing_area();
        area.fill(&WHITE)?;
        let mut chart = ChartBuilder::on(&area)
            .caption(&self.title, (FONT, 22))
            .margin(14)
            .margin_right(36)
            .set_label_area_size(LabelAreaPosition::Bottom, 48)
            .set_label_area_size(LabelAreaPosition::Left, 84)
            .build_cartesian_2d(0.0..right, y)?;
        chart
            .configure_mesh()
            .light_line_style(RGBColor(244, 244, 244))
            .bold_line_style(RGBColor(222, 222, 222))
            .x_desc(self.x)
            .y_desc(self.y)
            .label_style((FONT, 16))
            .axis_desc_style((FONT, 17))
            .draw()?;
        let mut colours = COLOURS.iter().cycle();
        for line in &self.lines {
            let colour = if line.bound {
                RGBColor(110, 110, 110)
            } else {
                *colours.next().unwrap_or(&COLOURS[0])
            };
            let style = ShapeStyle::from(&colour).stroke_width(2);
            chart
                .draw_series(LineSeries::new(line.points.iter().copied(), style))?
                .label(&line.name)
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style));
        }
        chart
            .configure_series_labels()
            .position(if self.rises {
                SeriesLabelPosition::LowerRight
            } else {
                SeriesLabelPosition::UpperRight
            })
            .background_style(WHITE.mix(0.85))
            .border_style(RGBColor(200, 200, 200))
            .label_font((FONT, 16))
            .draw()?;
        area.present()
    }
}
