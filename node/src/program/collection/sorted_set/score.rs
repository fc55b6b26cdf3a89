//! Scores as text.

use shoal_proto::types::Output;

/// The shortest text that reads back as `score`, with an exponent where `%.17g` has one.
pub(in crate::program) fn text(score: f64) -> String {
    if score == 0.0 || score.is_infinite() || (1e-4..1e17).contains(&score.abs()) {
        return score.to_string();
    }
    let text = format!("{score:e}");
    if text.contains("e-") { text } else { text.replace('e', "e+") }
}

pub(in crate::program) fn output(score: Option<f64>) -> Output {
    score.map_or(Output::Nil, |score| Output::Double(text(score)))
}
