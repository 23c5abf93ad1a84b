//! The body of a request, bounded by its ingress's limit and by a budget for all bodies together.

use std::cell::Cell;
use std::rc::Rc;

use bytes::Bytes;
use fogfun_core::connector::format::PayloadReader;
use fogfun_core::value::TypedValue;
use hyper::StatusCode;

use super::BODY_BYTES_MAX;
use super::request::{BodyType, ErrorResponse};

/// A request body that is being received. Holds its share of the budget until dropped.
pub struct PartialBody {
    bytes: Vec<u8>,
    bytes_max: usize,
    /// Bytes of this body.
    held: usize,
    /// Bytes of all bodies in flight.
    under_way: Rc<Cell<usize>>,
    /// The bound of `under_way`.
    pub budget: usize,
}

impl PartialBody {
    /// Starts a body of at least `announced` bytes.
    pub fn new(under_way: &Rc<Cell<usize>>, announced: u64, bytes_max: usize) -> Result<Self, ErrorResponse> {
        let body = Self {
            bytes: Vec::new(),
            bytes_max,
            held: 0,
            under_way: Rc::clone(under_way),
            budget: BODY_BYTES_MAX.get(),
        };
        let fits = usize::try_from(announced).is_ok_and(|announced| announced <= bytes_max);
        if fits { Ok(body) } else { Err(body.too_large(announced)) }
    }

    pub fn take(&mut self, data: &[u8]) -> Result<(), ErrorResponse> {
        self.hold(data.len())?;
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    /// Converts the received bytes into a value. If that makes a form or repaired JSON larger, the extra
    /// bytes count against the budget too.
    pub fn value(&mut self, body_type: BodyType, reader: PayloadReader) -> Result<TypedValue, ErrorResponse> {
        let may_grow = matches!(body_type, BodyType::Form { .. } | BodyType::Json(_));
        let value = body_type.value(self.bytes(), reader)?;
        if may_grow {
            self.hold(value.bytes().len().saturating_sub(self.held))?;
        }
        Ok(value)
    }

    fn hold(&mut self, bytes: usize) -> Result<(), ErrorResponse> {
        if bytes > self.bytes_max - self.held {
            return Err(self.too_large((self.held + bytes) as u64));
        }
        let under_way = self.under_way.get() + bytes;
        if under_way > self.budget {
            return Err(ErrorResponse::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "too many bodies are arriving at once",
            ));
        }
        self.under_way.set(under_way);
        self.held += bytes;
        Ok(())
    }

    /// Takes the received bytes. They still count against the budget.
    pub fn bytes(&mut self) -> Bytes {
        std::mem::take(&mut self.bytes).into()
    }

    fn too_large(&self, bytes: u64) -> ErrorResponse {
        let text = format!("the body has at least {bytes} bytes; the limit is {} bytes", self.bytes_max);
        ErrorResponse::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    }
}

impl Drop for PartialBody {
    fn drop(&mut self) {
        self.under_way.set(self.under_way.get() - self.held);
    }
}
