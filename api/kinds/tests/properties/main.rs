//! Properties that hold for all input: round trips, robustness of the decoders, and linear cost.

mod checks;
mod cost;
mod decoders;
mod generate;
