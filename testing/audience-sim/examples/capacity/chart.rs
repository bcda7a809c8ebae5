//! Draws a server's load against the size of its audience, as SVG.

use std::fmt::{self, Display, Formatter};

/// The edges of the plot, in pixels.
const LEFT: f64 = 56.0;
const RIGHT: f64 = 700.0;
const TOP: f64 = 44.0;
const BOTTOM: f64 = 280.0;
/// The height of the plot, as a multiple of the budget.
const HEIGHT: f64 = 1.25;
/// The lines' colours, which people with colour blindness can tell apart.
const COLOURS: [&str; 4] = ["#666666", "#d55e00", "#0072b2", "#009e73"];

/// The load in Mbit/s for each number of viewers, if this percentage of them agrees to share.
pub(crate) struct Line {
    pub(crate) consent: u64,
    pub(crate) points: Vec<(f64, f64)>,
}

/// Rates are in Mbit/s.
pub(crate) struct Chart {
    pub(crate) budget: f64,
    pub(crate) stream: f64,
    pub(crate) lines: Vec<Line>,
}

impl Chart {
    /// Returns the number of viewers between two ticks. The axis has five.
    fn tick(&self) -> f64 {
        let viewers = self.lines.iter().flat_map(|line| &line.points).map(|point| point.0);
        (viewers.fold(1.0, f64::max) * 1.1 / 25.0).ceil() * 5.0
    }

    fn x(&self, viewers: f64) -> f64 {
        (LEFT + (RIGHT - LEFT) * viewers / (5.0 * self.tick())).round()
    }

    fn y(&self, load: f64) -> f64 {
        (BOTTOM - (BOTTOM - TOP) * load / (HEIGHT * self.budget)).round()
    }

    fn axes(&self, out: &mut Formatter<'_>) -> fmt::Result {
        for step in (0..=5).map(f64::from) {
            let viewers = step * self.tick();
            let load = step * self.budget / 4.0;
            let y = self.y(load);
            writeln!(out, r##"<path d="M{LEFT} {y}H{RIGHT}" stroke="#e4e4e4"/>"##)?;
            text(out, (LEFT - 8.0, y + 4.0), "end", &format!("{load:.0}"))?;
            text(out, (self.x(viewers), BOTTOM + 18.0), "middle", &format!("{viewers:.0}"))?;
        }
        text(out, (12.0, 24.0), "start", "The server's load in Mbit/s (simulated)")?;
        let label = format!("Viewers of a {} Mbit/s stream", self.stream);
        text(out, (f64::midpoint(LEFT, RIGHT), BOTTOM + 40.0), "middle", &label)
    }

    /// Draws the budget, and the load without Espalier, which is one copy for each viewer.
    fn guides(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let y = self.y(self.budget);
        let x = self.x(HEIGHT * self.budget / self.stream);
        let path = format!("M{LEFT} {y}H{RIGHT}M{LEFT} {BOTTOM}L{x} {TOP}");
        writeln!(out, r##"<path d="{path}" stroke="#222" stroke-dasharray="5 4"/>"##)?;
        text(out, (RIGHT, y - 6.0), "end", "Budget")?;
        text(out, (x + 6.0, TOP + 14.0), "start", "Without Espalier")
    }

    /// Draws a line, with a dot at the largest audience, and its entry in the legend.
    fn line(&self, out: &mut Formatter<'_>, line: &Line, place: u8) -> fmt::Result {
        let Some(&(viewers, load)) = line.points.last() else { return Ok(()) };
        let colour = COLOURS[usize::from(place) % COLOURS.len()];
        let points = line.points.iter().map(|it| format!("L{} {}", self.x(it.0), self.y(it.1)));
        let path = format!("M{LEFT} {BOTTOM}{}", points.collect::<String>());
        let x = self.x(viewers);
        let y = self.y(load);
        let legend = (RIGHT - 250.0, BOTTOM - 72.0 + 19.0 * f64::from(place));
        writeln!(out, r#"<g fill="{colour}">"#)?;
        writeln!(out, r#"<path d="{path}" fill="none" stroke="{colour}" stroke-width="2"/>"#)?;
        for (x, y) in [(x, y), (legend.0 - 12.0, legend.1 - 4.0)] {
            writeln!(out, r#"<circle cx="{x}" cy="{y}" r="4.5"/>"#)?;
        }
        text(out, legend, "start", &format!("{}% share: full at {viewers} viewers", line.consent))?;
        writeln!(out, "</g>")
    }
}

impl Display for Chart {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let svg = r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 720 332" width="720""#;
        writeln!(out, r##"{svg} font-family="sans-serif" font-size="13" fill="#222">"##)?;
        writeln!(out, r##"<rect width="720" height="332" rx="6" fill="#fff"/>"##)?;
        self.axes(out)?;
        self.guides(out)?;
        (0..).zip(&self.lines).try_for_each(|(place, line)| self.line(out, line, place))?;
        writeln!(out, "</svg>")
    }
}

fn text(out: &mut Formatter<'_>, (x, y): (f64, f64), anchor: &str, words: &str) -> fmt::Result {
    writeln!(out, r#"<text x="{x}" y="{y}" text-anchor="{anchor}">{words}</text>"#)
}
