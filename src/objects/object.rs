//! The trait [`Object`], which joins a struct, its methods and its address.

use fogfun_core::TypeName;

use crate::arguments::{Arguments, Called};
use crate::class::Class;
use crate::cx::Cx;
use crate::fields::State;
use crate::questions::Selection;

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

    /// Begins the question for a list of this type's objects. Each row has the `id` and these fields.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Member { name: String, cents: i64 }
    /// # #[derive(serde::Serialize, serde::Deserialize)]
    /// # struct Debt { id: String, name: String, cents: i64 }
    /// # #[function("club/member")]
    /// # impl Member {
    /// #[on_request]
    /// fn debts(&self, cx: &mut Cx<Self>) -> Reply<Found<Debt>> {
    ///     let owing = Member::all(&["name", "cents"]).filter("cents", ">", 0).order_by("-cents");
    ///     cx.ask_and_reply(owing.limit(50), Duration::from_secs(5), cx.me().found())
    /// }
    ///
    /// #[then]
    /// fn found(&self, debts: Answer<Found<Debt>>) -> Answer<Found<Debt>> {
    ///     debts
    /// }
    /// # }
    /// ```
    fn all<R>(columns: &[&str]) -> Selection<R> {
        Selection::new::<Self>(&Self::NAME, columns)
    }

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
