//! Why an evaluation failed. The texts are cel-go's, because they reach clients.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A value of a dynamic type did not fit the function that it was passed to.
    #[error("no such overload")]
    NoOverload,
    #[error("{0}")]
    Failed(String),
    #[error("operation cancelled: actual cost limit exceeded")]
    ExpressionCost,
    /// The expressions that share the budget have used it up.
    #[error("running out of cost budget")]
    BudgetSpent,
}

impl Error {
    /// Other errors are values: `false && error` is false.
    pub(super) fn ends_evaluation(&self) -> bool {
        matches!(self, Self::ExpressionCost | Self::BudgetSpent)
    }
}

pub(super) fn failed(message: impl Into<String>) -> Error {
    Error::Failed(message.into())
}
