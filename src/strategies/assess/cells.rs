//! The cells of an assessment's tables on its pages. A coloured one shows the reason for its colour.

use report::impact::NOT_MEASURED;
use report::published::document::{Line, Span, line};

use super::drivers::Wait;
use super::figures;
use super::record::{Assessment, EventResult};
use super::sample::Sample;
use super::wording;
use deployments::configuration::Risk;

/// The index of the column of [`wording::columns`] whose figure is the risk.
fn column_of(all: &Assessment, risk: Risk) -> Option<usize> {
    match risk {
        Risk::NoService | Risk::LongOutage => Some(1),
        Risk::LostWrites if all.application.is_none() => Some(2),
        Risk::TwoLeaders | Risk::StaleWrite if all.application.is_some() => Some(2),
        Risk::DoneTwice | Risk::ClientTimeout => Some(3),
        _ => None,
    }
}

fn short_name(result: &EventResult, risk: Risk) -> &'static str {
    match risk {
        Risk::NoRecovery if !result.runs.iter().any(Sample::never_resumed) => {
            "a server does not recover"
        }
        Risk::ClientTimeout => "clients wait too long",
        Risk::LostWrites => "lost writes",
        Risk::TwoLeaders => "two leaders",
        Risk::DoneTwice => "work done twice",
        Risk::StaleWrite => "a stale write",
        Risk::LostWork => "lost work",
        Risk::FailedCheck => "a failed check",
        Risk::NoRecovery => "no recovery",
        Risk::NoService => "down until the repair",
        Risk::LongOutage => "over the target",
        Risk::NoStart => "no start",
        Risk::Violation => "a violation",
    }
}

/// The columns of the figures for which the event has a warning.
fn columns_with_warning(all: &Assessment, result: &EventResult) -> Vec<usize> {
    let has_loss = all.application.is_none() && figures::has_lost(result);
    let mut columns = Vec::new();
    if figures::awaited_repair(result) {
        columns.push(1);
    }
    if has_loss {
        columns.push(2);
    }
    if figures::client_wait(all, result) == Some(Wait::UntilRepair) {
        columns.push(3);
    }
    columns
}

/// The CSS class of the event's outage, which is that of its sign only if it explains that.
pub fn style_of_outage(all: &Assessment, result: &EventResult) -> &'static str {
    let [sign, style] = wording::sign(all, result);
    let is_risk = all
        .risks(result)
        .into_iter()
        .any(|risk| column_of(all, risk) == Some(1));
    let is_warning = sign == wording::WARNING && figures::awaited_repair(result);
    if sign == "✓" || is_risk || is_warning {
        style
    } else {
        "dull"
    }
}

/// The event's row, whose figures are coloured where they explain its sign. `title` is the first cell.
pub fn row(all: &Assessment, result: &EventResult, mut title: Line) -> Vec<Line> {
    let texts = wording::row_with_numbers(all, result);
    let mut cells = Vec::from_iter(texts.iter().map(line));
    let [sign, style] = wording::sign(all, result);
    // A documented loss is no risk, but it must not hide behind one.
    if sign != "✓" {
        for column in columns_with_warning(all, result) {
            cells[column] = vec![Span::Verdict("warn", texts[column].clone())];
        }
    }
    let mut coloured = Vec::new();
    for risk in all.risks(result) {
        match column_of(all, risk).filter(|_| !result.runs.is_empty()) {
            Some(column) => coloured.push(column),
            None => title.push(Span::Verdict(style, short_name(result, risk).to_owned())),
        }
    }
    for column in coloured {
        cells[column] = vec![Span::Verdict(style, texts[column].clone())];
    }
    title.extend(wording::details(all, result).into_iter().map(Span::Below));
    cells[0] = title;
    cells
}

/// The id of the event's row on its assessment's page.
pub fn anchor(result: &EventResult) -> String {
    let id = &result.event.id;
    format!(
        "event-{}",
        id.replace(|c: char| !c.is_ascii_alphanumeric(), "-")
    )
}

/// The event in one cell: the reason for its sign, which links to `target`, and below it the other figures.
pub fn summary(all: &Assessment, result: &EventResult, target: String) -> Line {
    let [sign, style] = wording::sign(all, result);
    let texts = wording::row(all, result);
    let mut figures = Vec::new();
    if result.runs.is_empty() {
        figures.push((1, texts[1].clone()));
    } else if all.application.is_some() {
        let resumption = wording::describe_resumption(result);
        figures.push((
            1,
            resumption.unwrap_or_else(|| figures::describe_outage(&texts[1])),
        ));
        // A service either has a leader or shares its work, so one of these seldom applies.
        if all.risks(result).contains(&Risk::StaleWrite) {
            figures.push((2, short_name(result, Risk::StaleWrite).to_owned()));
        } else if texts[2] != wording::SHARED_WORK {
            figures.push((2, format!("two leaders: {}", texts[2])));
        }
        if texts[3] != NOT_MEASURED {
            figures.push((3, format!("done twice: {}", texts[3])));
        }
    } else {
        figures.push((1, figures::describe_outage(&texts[1])));
        figures.push((2, format!("lost: {}", texts[2])));
        let wait = figures::client_wait(all, result);
        figures.extend(wait.map(|wait| (3, figures::describe_wait(wait))));
    }
    let risks = all.risks(result);
    let mut reasons = Vec::new();
    let mut columns = Vec::new();
    for &risk in &risks {
        match column_of(all, risk).filter(|_| !result.runs.is_empty()) {
            Some(column) => columns.push(column),
            None => reasons.push(short_name(result, risk).to_owned()),
        }
    }
    if sign == wording::WARNING {
        columns = columns_with_warning(all, result);
        if columns.is_empty() {
            reasons.push("a server stays down".to_owned());
        }
    } else if sign == "?" {
        reasons.push("undecided".to_owned());
    } else if risks.is_empty() {
        columns.push(1);
    } else {
        columns.extend(columns_with_warning(all, result));
    }
    let coloured = figures.extract_if(.., |figure| columns.contains(&figure.0));
    reasons.splice(..0, coloured.map(|figure| figure.1));
    let mut cell = vec![Span::LinkedVerdict(
        style,
        format!("{sign} {}", reasons.join(", ")),
        target,
    )];
    cell.extend(figures.into_iter().map(|figure| Span::Below(figure.1)));
    cell.extend(figures::outage_by_role(result).map(Span::Below));
    cell
}
