//! The trait [`Object`], which joins a struct, its methods and its address.

use fogfun_core::TypeName;

use crate::arguments::{Arguments, Called};
use crate::class::Class;
use crate::cx::Cx;
use crate::fields::State;

/// A struct that is a stateful function. [`#[function]`](crate::function) implements this.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an object",
    note = "give it an `impl` with `#[function(\"namespace/name\")]`"
)]
pub trait Object: State + Default + 'static {
    /// The function type, under which its states are stored.
    const NAME: TypeName;

    /// A proxy with the object's methods, without their `cx` parameter. Each returns a [`Call`](crate::Call),
    /// or for a method with `#[then]` a [`Then`](crate::Then).
    type Ref;

    /// Addresses the object with this id, which exists as soon as it is called.
    fn of(id: impl AsRef<str>) -> Self::Ref;

    #[doc(hidden)]
    fn class() -> Class;

    /// Calls the method with this index in the class.
    #[doc(hidden)]
    fn call(&mut self, method: usize, cx: &mut Cx<'_, '_, Self>, arguments: &mut Arguments<'_>) -> Called;
}

impl<F: Object> Cx<'_, '_, F> {
    /// Addresses this object, for a timer or a continuation.
    #[must_use]
    pub fn me(&self) -> F::Ref {
        F::of(self.id())
    }
}
