//! The rules for deleting an object: grace periods and finalizers.
